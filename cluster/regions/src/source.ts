/**
 * The primary's side: any node answers a standby, and forwards to the shard's leader.
 *
 * Invariant: only committed entries leave the region, so a standby never has to undo one.
 */

import { hasCode, MiB, minute } from '@orbitkv/base'
import type { ClusterNode } from '@orbitkv/cluster'
import { type LogSnapshot, readHistories, retryCold } from '@orbitkv/engine'
import { commonPosition, nodeOf } from '@orbitkv/replication'
import { routingErrors, serviceShardMin } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { regionErrors } from './errors.ts'
import {
  callsTo,
  type Handlers,
  type PrimaryDescription,
  type ReadReply,
  type ReadRequest,
  readRegion,
  writeRegion,
} from './protocol.ts'

const replyBytesMax = 4 * MiB
const transfersMax = 64
/** A snapshot keeps the log after it from being compacted until this long after its last chunk was read. */
const transferIdleMsMax = 1 * minute

interface Transfer {
  /** The standby's replica. */
  readonly replica: string
  readonly snapshot: LogSnapshot
  readonly chunks: AsyncIterator<Uint8Array>
  timer?: Timer
}

export class Source {
  readonly #node: ClusterNode
  readonly #onError: (error: unknown) => void
  readonly #transfers = new Map<string, Transfer>()

  constructor(node: ClusterNode, onError: (error: unknown) => void) {
    this.#node = node
    this.#onError = onError
  }

  readonly #handlers: Pick<Handlers, 'region.describe' | 'region.read' | 'region.chunk' | 'region.depose'> = {
    'region.describe': () => this.#describe(),
    'region.read': (request) => {
      const { client, nodeId } = this.#node
      const { shard } = request
      if (readRegion(client).origin !== request.origin) throw regionErrors.wrong_primary({ problem: 'has other data' })
      const replica = this.#node.replicas.get(shard)
      if (replica?.leader?.isEstablished) return this.#read(replica.store, request)
      const leader = client.metadata.get('shards', shard)?.leader
      if (leader === undefined || nodeOf(leader) === nodeId || request.isForwarded)
        throw routingErrors.not_leader({ shard })
      return client.callShard(nodeOf(leader), shard, 'region.read', { ...request, isForwarded: true })
    },
    'region.chunk': (request) => {
      const { client, nodeId } = this.#node
      return request.node === nodeId
        ? this.#chunk(request.transfer)
        : callsTo(client, request.node)('region.chunk', request)
    },
    'region.depose': async ({ cluster, successor }) => {
      const { client, id } = this.#node
      if (cluster !== id) return undefined
      const isWritten = await writeRegion(client, { ...readRegion(client), role: 'deposed', peer: successor })
      if (!isWritten) throw regionErrors.interrupted()
      return undefined
    },
  }

  /** Registers the calls. A call about a shard runs in that shard's worker. */
  serve(): void {
    const handlers = this.#handlers
    const { workers } = this.#node
    for (const method of ['region.describe', 'region.depose'] as const)
      this.#node.handle<never>(method, handlers[method])
    workers.handleShard('region.read', ({ shard }) => shard, handlers['region.read'])
    // A transfer id from cluster version 1 names no shard. Such a call is only forwarded, which any worker can do.
    workers.handleShard(
      'region.chunk',
      ({ transfer }) => Number(/^(\d+)\//.exec(transfer)?.[1] ?? 0),
      handlers['region.chunk'],
    )
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#transfers.keys()].map((id) => this.#release(id)))
  }

  #describe(): PrimaryDescription {
    const { client, id, slots } = this.#node
    return {
      ...readRegion(client),
      cluster: id,
      slots: slots.toJSON(),
      serviceShards: [...client.plan.keys()].filter((shard) => shard >= serviceShardMin),
      shared: [...client.metadata.all('shared')].filter(([name]) => name === 'users'),
      readLeases: client.config.readLeases,
    }
  }

  async #read(store: Store, request: ReadRequest): Promise<ReadReply> {
    const { head, epochs } = request
    const { log } = store
    try {
      const reply = await retryCold((): ReadReply | undefined => {
        if (commonPosition(log.epochs(), epochs, head) < head) return undefined
        // The copy that a forced recovery starts from may differ from the original at the same positions and epochs.
        const forcedAt = readHistories(store.owner).at(-1)?.epoch ?? 0
        if (head > 0 && (epochs.at(-1)?.epoch ?? 0) < forcedAt) return undefined
        const batches = log.read(head, replyBytesMax)
        return { kind: 'log', batches: batches?.bytes, isCaughtUp: (batches?.last ?? head) === log.head }
      })
      await confirm(store)
      return reply ?? this.#offerSnapshot(store, request, 'it has writes that the primary lacks')
    } catch (error) {
      if (!hasCode(error, 'engine.compacted')) throw error
      return this.#offerSnapshot(store, request, 'the primary has compacted the log that it needs')
    }
  }

  async #offerSnapshot(store: Store, { shard, replica }: ReadRequest, reason: string): Promise<ReadReply> {
    // A replica whose installs keep failing must not use up the transfers of the others.
    for (const [id, earlier] of this.#transfers) if (earlier.replica === replica) await this.#release(id)
    if (this.#transfers.size >= transfersMax) throw routingErrors.unavailable({ shard })
    const snapshot = await store.log.exportSnapshot()
    const transfer = `${shard}/${this.#node.client.newId()}`
    this.#transfers.set(transfer, { replica, snapshot, chunks: snapshot.chunks[Symbol.asyncIterator]() })
    this.#keep(transfer)
    return { kind: 'snapshot', reason, node: this.#node.nodeId, transfer }
  }

  async #chunk(id: string): Promise<Uint8Array | undefined> {
    return (await this.#keep(id).chunks.next()).value
  }

  #keep(id: string): Transfer {
    const transfer = this.#transfers.get(id)
    if (transfer === undefined) throw routingErrors.disconnected({ reason: 'the snapshot has expired' })
    transfer.timer?.cancel()
    transfer.timer = this.#node.client.clock.after(transferIdleMsMax, () => void this.#release(id))
    return transfer
  }

  async #release(id: string): Promise<void> {
    const transfer = this.#transfers.get(id)
    this.#transfers.delete(id)
    transfer?.timer?.cancel()
    await transfer?.snapshot.release().catch(this.#onError)
  }
}

/** Resolves once the whole log has committed, and a quorum has confirmed this leader. */
function confirm({ owner }: Store): Promise<void> {
  return new Promise((resolve, reject) => owner.settle((error) => (error === undefined ? resolve() : reject(error))))
}

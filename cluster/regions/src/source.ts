/**
 * The primary's side: any node answers a standby, and forwards to the shard's leader.
 *
 * Invariant: only committed entries leave the region, so a standby never has to undo one.
 */

import { AssertionError, hasCode, KiB, MiB, minute } from '@orbitkv/base'
import { type ClusterNode, type StandbyCopy, standbyCopyMethod, waitFor } from '@orbitkv/cluster'
import { type LogSnapshot, readHistories, retryCold } from '@orbitkv/engine'
import { commonPosition, nodeOf } from '@orbitkv/replication'
import { routingErrors, serviceShardMin } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { regionErrors } from './errors.ts'
import {
  callsTo,
  divergedReason,
  type Handlers,
  type LogEnd,
  type PolledChange,
  type PrimaryDescription,
  type ReadReply,
  type ReadRequest,
  readRegion,
  writeRegion,
} from './protocol.ts'

const replyBytesMax = 4 * MiB
/** A poll carries this much of each shard's log, so that the first write after a pause takes no extra round trip. */
const polledBytesMax = 16 * KiB
/** A poll waits this long for the leaders, so that a silent one does not hold up the shards of the others. */
const pollWaitMs = 200
const pollLeadersMethod = 'region.pollLeaders'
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
  /** The results of `#routeOf`, until the coordinator's records change. */
  readonly #routes = new Map<number, string>()
  readonly #standbyCopies = new Map<number, StandbyCopy>()

  constructor(node: ClusterNode, onError: (error: unknown) => void) {
    this.#node = node
    this.#onError = onError
  }

  readonly #handlers: Pick<
    Handlers,
    'region.describe' | 'region.read' | 'region.poll' | 'region.chunk' | 'region.depose'
  > = {
    'region.describe': () => this.#describe(),
    'region.read': (request) => {
      const { client, nodeId } = this.#node
      const { shard, revision = 0 } = request
      if (readRegion(client).origin !== request.origin) throw regionErrors.wrong_primary({ problem: 'has other data' })
      if (revision > (this.#standbyCopies.get(shard)?.revision ?? 0))
        this.#standbyCopies.set(shard, { node: nodeOf(request.replica), revision })
      const replica = this.#node.leadingReplica(shard)
      if (replica !== undefined) return this.#read(replica.store, request)
      const leader = client.metadata.get('shards', shard)?.leader
      if (leader === undefined || nodeOf(leader) === nodeId || request.isForwarded)
        throw routingErrors.not_leader({ shard })
      return client.callShard(nodeOf(leader), shard, 'region.read', { ...request, isForwarded: true })
    },
    'region.poll': ({ origin, ends }) => {
      const { client } = this.#node
      if (readRegion(client).origin !== origin) throw regionErrors.wrong_primary({ problem: 'has other data' })
      return this.#poll(ends)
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
    this.#node.onChange(() => this.#routes.clear())
    for (const method of ['region.describe', 'region.poll', 'region.depose'] as const)
      this.#node.handle<never>(method, handlers[method])
    workers.handleShard('region.read', ({ shard }) => shard, handlers['region.read'])
    workers.handleShard(standbyCopyMethod, Number, (shard: number) => this.#standbyCopies.get(shard))
    workers.handleShard<LogEnd[]>(
      pollLeadersMethod,
      ([[shard]]) => shard,
      (ends) => this.#pollLeaders(ends),
    )
    workers.handleShard('region.chunk', ({ transfer }) => Number.parseInt(transfer, 10), handlers['region.chunk'])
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

  /** Asks each worker that leads some of the shards once. */
  async #poll(ends: readonly LogEnd[]): Promise<PolledChange[]> {
    const { client } = this.#node
    const groups = [...Map.groupBy(ends, ([shard]) => this.#routeOf(shard))]
    const replies: PolledChange[][] = []
    const calls = groups.map(async ([route, group], index) => {
      if (route !== '') replies[index] = await client.callShard(nodeOf(route), group[0][0], pollLeadersMethod, group)
    })
    await waitFor(client.clock, calls, pollWaitMs)
    return groups.flatMap(([, group], index) => replies[index] ?? group.map(([shard]) => [shard, undefined]))
  }

  /** The worker that leads a shard, as `NODE/WORKER`. It is empty if there is none. */
  #routeOf(shard: number): string {
    const { client } = this.#node
    if (!this.#routes.has(shard)) {
      const leader = client.metadata.get('shards', shard)?.leader
      this.#routes.set(shard, leader === undefined ? '' : `${nodeOf(leader)}/${client.workerOf(nodeOf(leader), shard)}`)
    }
    return this.#routes.get(shard)!
  }

  #pollLeaders(ends: readonly LogEnd[]): Promise<PolledChange[]> {
    const changes: (PolledChange | Promise<PolledChange>)[] = []
    for (const [shard, head, epoch] of ends) {
      const replica = this.#node.leadingReplica(shard)
      // A log that ends in the leader's own epoch is a prefix of the leader's.
      if (replica?.epoch !== epoch || head > replica.store.log.head) changes.push([shard, undefined])
      else if (head < replica.store.log.head) changes.push(readPolled(shard, replica.store, head))
    }
    return Promise.all(changes)
  }

  async #read(store: Store, request: ReadRequest): Promise<ReadReply> {
    const { head, epochs } = request
    const { log } = store
    try {
      const reply = await retryCold((): ReadReply | undefined => {
        if (commonPosition(log.epochs(), epochs, head) < head) return undefined
        // The copy that a forced recovery starts from may differ from the original at the same positions and epochs.
        const forcedAt = readHistories(store.owner).findLast(({ keepsPositions }) => !keepsPositions)?.epoch ?? 0
        if (head > 0 && (epochs.at(-1)?.epoch ?? 0) < forcedAt) return undefined
        const batches = log.read(head, replyBytesMax)
        return { kind: 'log', batches: batches?.bytes, isCaughtUp: (batches?.last ?? head) === log.head }
      })
      await confirm(store)
      return reply ?? this.#offerSnapshot(store, request, divergedReason)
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

async function readPolled(shard: number, store: Store, head: number): Promise<PolledChange> {
  try {
    const { bytes, last } = store.log.read(head, polledBytesMax)!
    // A single batch can be larger.
    if (bytes.length > polledBytesMax) return [shard, { kind: 'log', batches: undefined, isCaughtUp: false }]
    const isCaughtUp = last === store.log.head
    await confirm(store)
    return [shard, { kind: 'log', batches: bytes, isCaughtUp }]
  } catch (error) {
    // The replica's own read loads cold data, is offered a snapshot, or reports the error.
    if (error instanceof AssertionError) throw error
    return [shard, undefined]
  }
}

/** Resolves once the whole log has committed, and a quorum has confirmed this leader. */
function confirm({ owner }: Store): Promise<void> {
  return new Promise((resolve, reject) => owner.settle((error) => (error === undefined ? resolve() : reject(error))))
}

/**
 * The evidence that a primary has ended cleanly. A closed connection is none, since a tunnel or a killed process closes
 * it too. So a standby keeps a call open to each address of its primary, which a node answers as it stops.
 *
 * A standby that has heard a farewell may continue the primary's revisions. So a primary that starts again must reach
 * that standby first, or else leave those revisions to it.
 */

import { second } from '@orbitkv/base'
import { type ClusterNode, waitFor } from '@orbitkv/cluster'
import type { ShardRecord } from '@orbitkv/coordination'
import { isQuorum, nodeOf, votersOf } from '@orbitkv/replication'
import { type Address, awaited, type Clock } from '@orbitkv/runtime'
import type { Peers } from '@orbitkv/transport'
import { type Farewell, type Handlers, type Methods, readRegion } from './protocol.ts'

type Answer = ReturnType<Methods['region.farewell']>

const waitMsMax = 30 * second
const retryMs = 500
/** How long a stopping node waits for the coordinator and its other workers, and then for its answers to leave. */
const gatherMsMax = 500
const sendMs = 100
/** How long a starting node waits for the standbys that have heard a farewell. */
const retractMsMax = 3 * second
const pollMs = 50
const farewellDocument = 'farewell'

/** The farewells on which a standby may still rely. */
interface Outstanding {
  readonly listeners: readonly string[]
  /** The epoch of each shard that has ended. */
  readonly epochs: Readonly<Record<number, number>>
}

const none: Outstanding = { listeners: [], epochs: {} }

/** The primary's side. */
export class Farewells {
  readonly #node: ClusterNode
  /** The open calls, each with its listener. A listener waits only after it has heard that this node runs. */
  readonly #waiting = new Map<(answer: Answer) => void, string>()
  #farewell: Farewell | undefined

  constructor(node: ClusterNode) {
    this.#node = node
    node.handle('region.farewell', this.#answer)
    node.beforeDisconnect = () => this.#say()
  }

  /** Call this before the node serves. Each ended shard starts a new history, unless all listeners call in time. */
  async retract(): Promise<void> {
    const { client, shared } = this.#node
    const { clock, metadata } = client
    for (const deadlineMs = clock.monotonic() + retractMsMax; ; await clock.sleep(pollMs)) {
      const document = shared.read(farewellDocument)
      const { listeners, epochs } = outstandingIn(document)
      if (listeners.length === 0 || readRegion(client).role === 'deposed') return
      const areTold = listeners.every((listener) => [...this.#waiting.values()].includes(listener))
      if (!areTold && clock.monotonic() < deadlineMs) continue
      for (const [shard, endedAt] of areTold ? [] : Object.entries(epochs)) {
        // Another node, or a recovery, may have ordered a history since.
        const isDue = (record?: ShardRecord): boolean => record !== undefined && (record.forcedAt ?? -1) < endedAt
        if (!isDue(metadata.get('shards', shard))) continue
        await metadata.update('shards', shard, (one) => (isDue(one) ? withNewHistory(one!, client.newId()) : one!))
      }
      if (await shared.swap(farewellDocument, JSON.stringify(none), document!.version)) return
    }
  }

  readonly #answer: Handlers['region.farewell'] = ({ listener, waits }) => {
    const { clock } = this.#node.client
    if (this.#farewell !== undefined || !waits) return this.#farewell ?? 'running'
    return new Promise((resolve) => {
      const answer = (value: Answer): void => {
        timer.cancel()
        this.#waiting.delete(answer)
        resolve(value)
      }
      const timer = clock.after(waitMsMax, () => answer('running'), awaited)
      this.#waiting.set(answer, listener)
    })
  }

  async #say(): Promise<void> {
    if (this.#waiting.size === 0) return
    const { clock } = this.#node.client
    let farewell = await farewellOf(this.#node)
    // Only the listeners in the record are told that a shard has ended.
    this.#farewell = { ...farewell, ended: [] }
    const recording = this.#record(farewell.ended)
      .then(() => true)
      .catch(() => false)
    if (!(await Promise.race([recording, clock.sleep(gatherMsMax)]))) farewell = this.#farewell
    for (const answer of this.#waiting.keys()) answer(farewell)
    await clock.sleep(sendMs)
  }

  async #record(ended: readonly number[]): Promise<void> {
    if (ended.length === 0) return
    const { metadata } = this.#node.client
    await metadata.update('shared', farewellDocument, (document) => {
      const before = outstandingIn(document)
      const listeners = [...new Set([...before.listeners, ...this.#waiting.values()])]
      const epochs = { ...before.epochs }
      for (const shard of ended) epochs[shard] = metadata.get('shards', shard)!.epoch
      return { text: JSON.stringify({ listeners, epochs }), sequence: (document?.sequence ?? 0) + 1 }
    })
  }
}

function outstandingIn(document: { readonly text: string } | undefined): Outstanding {
  return document === undefined ? none : JSON.parse(document.text)
}

function withNewHistory(record: ShardRecord, election: string): ShardRecord {
  return {
    ...record,
    epoch: record.epoch + 1,
    election,
    leader: undefined,
    forcedAt: record.epoch,
    keepsPositions: true,
  }
}

async function farewellOf(node: ClusterNode): Promise<Farewell> {
  const { client, nodeId } = node
  const revisions = new Map(Array.from(node.replicas, ([shard, { store }]) => [shard, store.publishedRevision]))
  const ofAllWorkers = node.describeNode().then(({ replicas }) => {
    for (const [shard, { revision }] of replicas) revisions.set(shard, revision)
  })
  await waitFor(client.clock, [ofAllWorkers, client.metadata.refresh()], gatherMsMax)
  const remains = (voter: string): boolean => nodeOf(voter) !== nodeId && client.isLive(nodeOf(voter))
  const ended = [...client.plan.keys()].filter((shard) => {
    const record = client.metadata.get('shards', shard)
    return record !== undefined && !isQuorum(record, votersOf(record).filter(remains))
  })
  return { ended, revisions: [...revisions] }
}

/** Whether the farewells show that a shard of the primary has ended at or before this revision. */
export function provesEnd(farewells: readonly Farewell[], shard: number, cut: number): boolean {
  const isAhead = ({ revisions }: Farewell): boolean =>
    revisions.some(([id, revision]) => id === shard && revision > cut)
  return farewells.some(({ ended }) => ended.includes(shard)) && !farewells.some(isAhead)
}

/** The standby's side. */
export class FarewellListener {
  readonly #peers: Peers
  readonly #clock: Clock
  readonly #heard = new Map<Address, Farewell>()
  #isSupported = true

  constructor(peers: Peers, clock: Clock) {
    this.#peers = peers
    this.#clock = clock
  }

  /** Undefined if the primary sends none, as a cluster of 0.10.0 does until its version has risen. */
  get heard(): Farewell[] | undefined {
    return this.#isSupported ? [...this.#heard.values()] : undefined
  }

  async listen(address: Address, listener: string, isWanted: () => boolean): Promise<void> {
    for (let waits = false; isWanted(); ) {
      const answer: Answer | undefined = await this.#peers
        .call<Answer>(address, 'region.farewell', { listener, waits })
        .catch(() => undefined)
      if (answer !== undefined) this.#isSupported = answer !== 'unknown'
      if (typeof answer === 'object') this.#heard.set(address, answer)
      // A node that still runs may get a majority again, so only what is said from now on counts.
      else if (answer === 'running') this.#heard.clear()
      waits = answer === 'running'
      if (!waits) await this.#clock.sleep(retryMs)
    }
  }
}

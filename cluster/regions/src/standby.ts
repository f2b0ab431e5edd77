/**
 * A node of a standby region. Its shards have no records in the coordinator, and so no leaders: each planned replica
 * pulls from the primary by itself. The live node with the lowest id runs the rounds that publish a cut. It is harmless
 * if two nodes do so at once, since every cut is consistent and replicas only move forward.
 */

import { Mutex, second } from '@orbitkv/base'
import type { ClusterNode, NodeOptions } from '@orbitkv/cluster'
import { nodeOf } from '@orbitkv/replication'
import { type Call, type Endpoint, type Locator, routingErrors, type SlotMap } from '@orbitkv/routing'
import { regionErrors } from './errors.ts'
import { IdlePoll } from './idle-poll.ts'
import type { PrimaryLink } from './primary-link.ts'
import { byShard, cutOf, followSplits, type Reports } from './progress.ts'
import {
  callAll,
  type Handlers,
  type PrimaryDescription,
  type Publication,
  type ReplicaReport,
  readRegion,
  type StandbySeed,
  seedDirectory,
  writeRegion,
} from './protocol.ts'
import { Puller } from './puller.ts'

type StandbyMethod = 'region.report' | 'region.pending' | 'region.publish' | 'region.seal' | 'region.cut'

/** While nothing waits to be published, rounds only follow splits and moves, and run this seldom. */
const idleRoundMs = 1 * second

export class Standby implements Locator {
  readonly #node: ClusterNode
  readonly #options: Pick<NodeOptions, 'host' | 'clock' | 'report'>
  readonly #link: PrimaryLink
  readonly #onError: (error: unknown) => void
  readonly #pullers = new Map<number, Puller>()
  readonly #retiring = new Set<number>()
  /** What each replica had received when it was first due to leave this node. */
  readonly #leavingAt = new WeakMap<Puller, number>()
  readonly #idlePoll: IdlePoll
  readonly #opening = new Mutex()
  #idleUntilMs = 0
  #rotation = 0

  constructor(
    node: ClusterNode,
    options: Pick<NodeOptions, 'host' | 'clock' | 'report'>,
    link: PrimaryLink,
    onError: (error: unknown) => void,
  ) {
    this.#node = node
    this.#options = options
    this.#link = link
    this.#idlePoll = new IdlePoll(options.clock, link.call)
    this.#onError = onError
  }

  readonly #handlers: Pick<Handlers, StandbyMethod> = {
    'region.report': () => this.reports(),
    'region.pending': () => [...this.#pullers.keys()].filter((shard) => this.#pullers.get(shard)!.isPending),
    'region.publish': (publication) => void this.#publish(publication),
    'region.seal': async (cut) => {
      await this.#seal()
      for (const [shard, revision] of cut ?? []) this.#pullers.get(shard)?.publish(revision)
      return this.reports()
    },
    'region.cut': async () => {
      await this.#seal()
      const cut = new Map(readRegion(this.#node.client).cut)
      for (const [shard, puller] of this.#pullers) if (cut.has(shard)) await puller.cut(cut.get(shard)!)
      return this.reports()
    },
  }

  /** Each call runs in all workers. */
  serve(): void {
    for (const [method, handler] of Object.entries(this.#handlers)) {
      const inEveryWorker = this.#node.workers.gather<never, unknown[] | undefined>(method, handler)
      this.#node.handle(method, async (body: never) => (await inEveryWorker(body)).flatMap((reports) => reports ?? []))
    }
  }

  get slots(): SlotMap {
    return this.#node.slots
  }

  locate(shard: number, replica: 'leader' | 'any'): Endpoint | undefined {
    const { client, nodeId } = this.#node
    if (client.metadata.get('shards', shard) !== undefined) return this.#node.locate(shard, replica)
    const isLocal = replica === 'any' && this.#node.replicaState(shard).isHosted
    const live = client.plan.get(shard)?.filter((node) => client.isLive(node)) ?? []
    const node = isLocal ? nodeId : live[this.#rotation++ % live.length]
    return {
      call: async (call: Call) => {
        if (call.consistency !== 'strong' && node !== undefined) return client.callShard(node, shard, 'call', call)
        // During a promotion, this error makes the router retry.
        if (call.consistency !== 'strong' || this.#role !== 'standby') throw routingErrors.not_leader({ shard })
        throw regionErrors.read_only()
      },
    }
  }

  reports(): ReplicaReport[] {
    return [...this.#pullers.values()].flatMap((puller) => puller.report() ?? [])
  }

  reportOf(shard: number): ReplicaReport | undefined {
    return this.#pullers.get(shard)?.report()
  }

  /** Starts a puller for each replica that this node has or should have, and stops those of promoted shards. */
  reconcile(): void {
    const { client, nodeId, replicas, workers } = this.#node
    const shards = new Set(client.config.seed?.shards.filter((shard) => workers.owns(shard)))
    const isStandby = this.#role === 'standby'
    for (const [shard, puller] of this.#pullers) {
      if (shards.has(shard) && client.metadata.get('shards', shard) === undefined) continue
      this.#pullers.delete(shard)
      puller.unhost()
      void puller.pause()
    }
    for (const shard of shards) {
      if (client.metadata.get('shards', shard) !== undefined || this.#retiring.has(shard)) continue
      const isHere = replicas.has(shard) || client.plan.get(shard)?.includes(nodeId)
      if (isHere && !this.#pullers.has(shard)) this.#addPuller(shard)
      if (isStandby) this.#pullers.get(shard)?.resume()
      else void this.#pullers.get(shard)?.pause()
    }
  }

  /** Publishes what a majority of each shard's replicas has received, so that a promotion survives the loss of the others. */
  async runRound(): Promise<void> {
    const { client } = this.#node
    if (!(await this.#isRoundDue())) return
    const reports = byShard(await callAll(client, 'region.report'))
    await this.#followSplits(reports)
    const { slots, replicas } = client.config
    const cut = cutOf(reports, slots, Math.floor(replicas / 2) + 1)
    const hasCut = (shard: number, node: string): boolean =>
      reports.get(shard)!.some(({ replica, revisionMax }) => nodeOf(replica) === node && revisionMax >= cut.get(shard)!)
    const replicated = [...cut.keys()].filter((shard) => {
      const planned = client.plan.get(shard) ?? []
      return planned.length >= replicas && planned.every((node) => hasCut(shard, node))
    })
    await callAll(client, 'region.publish', { cut, replicated })
  }

  /** Copies the primary's list of shards, and its document of users. */
  async followPrimary(): Promise<void> {
    const { client } = this.#node
    const primary = await this.#link.call('region.describe')
    const region = readRegion(client)
    if (region.role !== 'standby') return
    assertCanFollow(primary, region.origin)
    if (region.peer !== primary.cluster) await writeRegion(client, { ...region, peer: primary.cluster })
    const { config, metadata } = client
    const seed = seedOf(primary)
    if (seed.shards.some((shard) => !config.seed?.shards.includes(shard))) {
      await metadata.swap('cluster', 'config', config, { ...config, seed })
    }
    for (const [name, { text }] of primary.shared) {
      const own = this.#node.shared.read(name)
      if (own?.text !== text) await this.#node.shared.swap(name, text, own?.version ?? 0)
    }
  }

  async stop(): Promise<void> {
    const pullers = [...this.#pullers.values()]
    await Promise.all(pullers.map((puller) => puller.pause()))
    for (const puller of pullers) puller.unhost()
  }

  get #role(): string {
    return readRegion(this.#node.client).role
  }

  /** One more round follows the last that published something, since only then do the reports show a finished split. */
  async #isRoundDue(): Promise<boolean> {
    const { clock } = this.#options
    const pending = await callAll(this.#node.client, 'region.pending')
    const isIdle = [...pending.values()].every((shards) => shards.length === 0)
    if (isIdle && clock.monotonic() < this.#idleUntilMs) return false
    this.#idleUntilMs = isIdle ? clock.monotonic() + idleRoundMs : 0
    return true
  }

  #addPuller(shard: number): void {
    const { host, clock, report } = this.#options
    const puller = new Puller({
      shard,
      origin: readRegion(this.#node.client).origin,
      replica: this.#node.replica(shard),
      host,
      clock,
      callPrimary: this.#link.call,
      idlePoll: this.#idlePoll,
      opening: this.#opening,
      onResync: (reason) => report('warn', 'resynchronizing a standby replica from a snapshot', { shard, reason }),
      onError: this.#onError,
    })
    this.#pullers.set(shard, puller)
  }

  #publish({ cut, replicated }: Publication): void {
    const { client, nodeId } = this.#node
    if (this.#role !== 'standby') return
    for (const [shard, puller] of this.#pullers) {
      if (cut.has(shard)) puller.publish(cut.get(shard)!)
      if (client.plan.get(shard)?.includes(nodeId)) this.#leavingAt.delete(puller)
      else if (replicated.includes(shard) && this.#isCovered(puller, cut.get(shard)!)) {
        this.#retire(shard, puller).catch(this.#onError)
      }
    }
  }

  /**
   * Whether a cut includes all that a leaving replica may have shown. The cut may come from a round that did not hear
   * this replica, and a restart may have lowered its published revision, so it must reach what the replica has received.
   */
  #isCovered(puller: Puller, cut: number): boolean {
    const report = puller.report()
    if (report === undefined) return false
    if (!this.#leavingAt.has(puller)) this.#leavingAt.set(puller, report.revisionMax)
    return cut >= Math.max(this.#leavingAt.get(puller)!, report.revisionMin)
  }

  async #retire(shard: number, puller: Puller): Promise<void> {
    this.#retiring.add(shard)
    this.#pullers.delete(shard)
    try {
      await puller.pause()
      puller.unhost()
      await this.#node.replica(shard).destroy()
    } finally {
      this.#retiring.delete(shard)
    }
  }

  async #followSplits(reports: Reports): Promise<void> {
    const { config, metadata } = this.#node.client
    const slots = followSplits(config, reports)
    if (slots !== config.slots && this.#role === 'standby')
      await metadata.swap('cluster', 'config', config, { ...config, slots })
  }

  async #seal(): Promise<void> {
    const { client } = this.#node
    await client.metadata.refresh()
    if (this.#role !== 'promoting') throw regionErrors.interrupted()
    this.reconcile()
    await Promise.all(Array.from(this.#pullers.values(), (puller) => puller.pause().then(() => puller.load())))
  }
}

export function assertCanFollow(primary: PrimaryDescription, origin: string): void {
  if (primary.role !== 'primary') throw regionErrors.wrong_primary({ problem: `is not a primary (${primary.role})` })
  if (primary.origin !== origin) throw regionErrors.wrong_primary({ problem: 'has other data' })
}

export function seedOf({ slots, serviceShards }: Pick<PrimaryDescription, 'slots' | 'serviceShards'>): StandbySeed {
  const firstSlots = slots.ranges.map(({ shard, first }) => [shard, first] as const)
  return { directory: seedDirectory, shards: [...firstSlots.map(([shard]) => shard), ...serviceShards], firstSlots }
}

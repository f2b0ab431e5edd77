/** The clients of a life. They write all the time, and pause only for an audit. */

import { messageOf, type Random } from '@orbitkv/base'
import { type CallOptions, type Reply, Router, type SlotMap, slotOf } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { RedisClient } from '../cluster/simulated-redis.ts'
import { describe, Model, Violation, type Write } from './model.ts'
import type { Site } from './site.ts'
import { type Connection, type Holdings, tags, type Workload } from './workloads/workload.ts'

const writeTimeoutMs = 1000
const readTimeoutMs = 5000
const pauseMsMax = 800

/** Works like the router of a node, with a shorter timeout, and reports the revision of each reply. */
class ObservedRouter extends Router {
  readonly #timeoutMs: number
  readonly #saw: Connection['saw']

  constructor(router: Router, clock: Clock, timeoutMs: number, saw: Connection['saw']) {
    super(router.locator, clock)
    this.clusterVersion = router.clusterVersion
    this.#timeoutMs = timeoutMs
    this.#saw = saw
  }

  override async call<Value>(
    shard: number,
    service: string,
    request: unknown,
    options?: CallOptions,
  ): Promise<Reply<Value>> {
    const reply = await super.call<Value>(shard, service, request, { ...options, timeoutMs: this.#timeoutMs })
    this.#saw(shard, reply.revision)
    return reply
  }

  override withSlotMap<Result>(attempt: (map: SlotMap, timeoutMs: number) => Promise<Result>): Promise<Result> {
    return super.withSlotMap(attempt, this.#timeoutMs)
  }
}

export class Clients {
  readonly model: Model = new Model()
  /** Where the clients write. Undefined while they are stopped. */
  site: Site | undefined
  /** The first violation that a write in the background has met. */
  violation: unknown
  readonly #workloads: readonly Workload[]
  readonly #clock: Clock
  readonly #random: Random
  readonly #noticed = new Set<Write>()
  readonly #pending = new Set<Promise<void>>()

  constructor(workloads: readonly Workload[], clock: Clock, random: Random) {
    this.#workloads = workloads
    this.#clock = clock
    this.#random = random
  }

  /** Runs until the simulation ends. */
  async run(): Promise<never> {
    for (;;) {
      await this.#clock.sleep(this.#random.below(pauseMsMax))
      void this.write(1)
    }
  }

  /** Sends writes at once, and resolves when all have been answered or have failed. */
  async write(count: number): Promise<void> {
    const { site } = this
    if (site === undefined) return
    const sent = Array.from({ length: count }, () => {
      const pending = this.#write(site).finally(() => this.#pending.delete(pending))
      this.#pending.add(pending)
      return pending
    })
    await Promise.all(sent)
  }

  async stop(): Promise<void> {
    this.site = undefined
    await Promise.all(this.#pending)
  }

  /** Checks that a site which is not the primary refuses a write. */
  async assertRefused(site: Site): Promise<void> {
    const [workload] = this.#workloads
    const attempt = this.#connect(
      site,
      writeTimeoutMs,
      () => {},
      (one) => workload.write(one, 'stray', tags),
    )
    if (await succeeds(attempt)) throw new Violation('second primary', `${site.name} accepts writes`)
  }

  /**
   * Reads everything from a site that serves, and compares it with the model. The clients then write to that site.
   * Resolves to whether acknowledged writes have gone since the last audit.
   */
  async audit(site: Site): Promise<boolean> {
    await this.stop()
    await this.#compare(site)
    const lost = this.model.writes.filter(
      (write) => write.state === 'gone' && write.receipt && !this.#noticed.has(write),
    )
    await Promise.all(lost.map((write) => this.#assertLossIsNoticed(site, write)))
    this.site = site
    return lost.length > 0
  }

  async #assertLossIsNoticed(site: Site, write: Write): Promise<void> {
    const { resume, positions } = write.receipt!
    this.#noticed.add(write)
    if (resume === undefined) return
    const resumed = this.#connect(site, writeTimeoutMs, () => {}, resume)
    if (!(await succeeds(resumed))) return
    throw new Violation(
      'reused position',
      `${write.id} is lost, but a client continues from ${positions.at(-1) ?? 'its session'}`,
    )
  }

  async #compare(site: Site): Promise<void> {
    const revisions = new Map<number, number>()
    const saw = (shard: number, revision: number): void => raise(revisions, shard, revision)
    const found = new Map<string, Holdings>()
    const slots = await this.#connect(site, readTimeoutMs, saw, async (connection) => {
      await Promise.all(this.#workloads.map(async (one) => found.set(one.name, await one.read(connection))))
      return connection.router.slots
    })
    const revisionsOf = (write: Write): [number, number][] => {
      const shards =
        write.slots.length > 0 ? write.slots.map((slot) => slots.shardOfSlot(slot)) : write.revisions.keys()
      return Array.from(shards, (shard) => [shard, revisions.get(shard)!])
    }
    this.model.audit(found, revisionsOf, this.#clock.now())
  }

  async #write(site: Site): Promise<void> {
    const workload = this.#random.pick(this.#workloads)
    const { place } = workload
    const first = this.#random.below(tags.length)
    const step = this.#random.between(1, tags.length - 1)
    const chosen = Array.from(
      { length: 'tags' in place ? place.tags : 0 },
      (_, i) => tags[(first + i * step) % tags.length],
    )
    const slots = chosen.map((tag) => slotOf(Buffer.from(tag), 0, tag.length))
    const write = this.model.send(workload.name, slots, this.#clock.now())
    if ('shard' in place) write.revisions.set(place.shard, 0)
    const saw = (shard: number, revision: number): void => raise(write.revisions, shard, revision)
    const sent = this.#connect(site, writeTimeoutMs, saw, (one) => workload.write(one, write.id, chosen))
    const receipt = await sent.catch((error: unknown) => site.cluster.note(`${write.id} failed: ${messageOf(error)}`))
    if (receipt === undefined) return
    site.cluster.note(`${describe(write)}: ${receipt.positions.join(', ')}`)
    try {
      this.model.acknowledge(write, receipt, this.#clock.now())
    } catch (error) {
      this.violation ??= error
    }
  }

  async #connect<Result>(
    site: Site,
    timeoutMs: number,
    saw: Connection['saw'],
    use: (connection: Connection) => Promise<Result>,
  ): Promise<Result> {
    const machine = site.anyNode()
    const clock = machine.running!.process
    const connectRedis = (): Promise<RedisClient> => RedisClient.connect(site.cluster, machine)
    return machine.request((router) =>
      use({ router: new ObservedRouter(router, clock, timeoutMs, saw), clock, connectRedis, saw }),
    )
  }
}

function raise(revisions: Map<number, number>, shard: number, revision: number): void {
  revisions.set(shard, Math.max(revision, revisions.get(shard) ?? 0))
}

function succeeds(attempt: Promise<unknown>): Promise<boolean> {
  return attempt.then(
    () => true,
    () => false,
  )
}

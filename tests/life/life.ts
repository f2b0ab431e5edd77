/** The state of one life: its sites, its clients and its story, and the faults that interrupt the operator. */

import type { Random } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { faults, type Machine, type SimulatedCluster } from '@orbitkv/simulation'
import { Bucket } from './bucket.ts'
import { Clients } from './clients.ts'
import { type Choices, FixedChoices } from './fixed-choices.ts'
import { Site, type SiteOptions } from './site.ts'
import type { Workload } from './workloads/workload.ts'

/** The faults of the simulation that end by themselves and lose nothing. The steps cause the others. */
const passingFaults = [
  'kill',
  'power cut',
  'power cut everywhere',
  'reboot',
  'pause',
  'isolate',
  'one-way partition',
  'reset connections',
  'cut off from the coordinator',
  'coordinator outage',
  'slow disk',
  'failing disk',
  'full disk',
  'compact',
]

const waitMsMax = 30_000
const pollMs = 200

/** What every cluster of a life has in common. The rest is drawn for each. */
export type Shape = Partial<Pick<SiteOptions, 'backend' | 'nodes' | 'replicas' | 'shards' | 'workers' | 'services'>>

export class Life {
  readonly world: SimulatedCluster
  readonly clock: Clock
  readonly random: Random
  readonly clients: Clients
  /** What the operator did and saw, for a person to read. */
  readonly story: string[] = []
  /** How often each kind of event has happened. */
  readonly counts = new Map<string, number>()
  readonly sites: Site[] = []
  primary: Site
  standby: Site | undefined
  readonly bucket: Bucket
  readonly backend: SiteOptions['backend']
  /** The machines that each fault so far has struck. */
  readonly victims: (readonly Machine[])[] = []
  readonly #shape: Shape
  readonly #workloads: readonly Workload[]
  readonly #hasFaults: boolean
  #fault: Promise<void> | undefined

  /** With `choices`, the life has no passing faults. */
  constructor(world: SimulatedCluster, workloads: readonly Workload[], choices?: Choices, shape: Shape = {}) {
    this.#shape = shape
    this.world = world
    this.clock = world.clock
    this.random = choices === undefined ? world.streams.schedule : new FixedChoices(choices)
    this.#hasFaults = choices === undefined
    this.clients = new Clients(workloads, world.clock, world.random)
    this.bucket = new Bucket(world.streams.disks)
    this.backend = shape.backend ?? (this.random.chance(3) ? 'lsm_tree' : 'mmap')
    this.#workloads = workloads
    this.tell(`${this.backend}, with the workloads ${workloads.map(({ name }) => name).join(', ')}`)
    this.primary = this.addSite()
  }

  addSite(options: Pick<SiteOptions, 'primary' | 'isHeld'> = {}): Site {
    const { random } = this
    const [nodes, replicas] = random.pick([
      [3, 3],
      [3, 3],
      [4, 3],
      [3, 2],
      [2, 1],
    ])
    const site = new Site({
      ...options,
      name: String.fromCharCode('a'.charCodeAt(0) + this.sites.length),
      backend: this.backend,
      world: this.world,
      bucket: this.bucket,
      nodes,
      replicas,
      shards: random.pick([1, 2, 2]),
      missShare: random.pick([0, 0, 0.2]),
      workers: random.chance(4) ? [1, 2, 2] : [1],
      servesRedis: this.#workloads.some(({ name }) => name === 'redis'),
      ...this.#shape,
      services: [...this.#workloads, this.#shape].flatMap(({ services = [] }) => services),
    })
    this.sites.push(site)
    this.tell(
      `cluster ${site.name} has ${site.cluster.initial.size} nodes for ${site.cluster.initial.replicas} replicas`,
    )
    return site
  }

  scrapStandby(): void {
    for (const machine of this.standby?.machines ?? []) this.standby!.switchOff(machine)
    this.standby = undefined
  }

  tell(text: string): void {
    this.story.push(`${(this.clock.monotonic() / 1000).toFixed(2).padStart(7)} s  ${text}`)
    this.world.note(`STORY ${text}`)
  }

  count(event: string): void {
    this.counts.set(event, (this.counts.get(event) ?? 0) + 1)
  }

  /** Starts a fault soon, unless one is under way. It ends by itself. */
  strike(site: Site): void {
    if (!this.#hasFaults) return
    this.#fault ??= this.#runFault(site).finally(() => {
      this.#fault = undefined
    })
  }

  get hasFault(): boolean {
    return this.#fault !== undefined
  }

  async untilFaultEnds(): Promise<void> {
    await this.#fault
  }

  /** Resolves to false if `isDone` has not held within `waitMsMax`. */
  async until(isDone: () => boolean | Promise<boolean>): Promise<boolean> {
    const { clock } = this
    for (const deadlineMs = clock.monotonic() + waitMsMax; clock.monotonic() < deadlineMs; await clock.sleep(pollMs)) {
      if (await isDone()) return true
    }
    return false
  }

  /** Throws what has gone wrong in the background. */
  check(): void {
    if (this.clients.violation !== undefined) throw this.clients.violation
    for (const site of this.sites) site.assertNoNodeFailed()
  }

  async #runFault(site: Site): Promise<void> {
    const { clock } = this
    const random = this.world.streams.faults
    await clock.sleep(random.below(random.pick([30, 200, 1000])))
    if (site.machines.length === 0) return
    const victim = random.pick(site.machines)
    const name = random.pick([...passingFaults, 'bucket outage'])
    this.tell(`  fault on ${victim.name}: ${name}`)
    this.count('faults')
    this.victims.push(name === 'power cut everywhere' ? site.machines : [victim])
    if (name === 'bucket outage') this.bucket.isFailing = true
    else Promise.resolve(faults[name](site.cluster, victim)).catch(() => {})
    await clock.sleep(random.between(50, random.pick([500, 3000])))
    this.bucket.isFailing = false
    site.cluster.heal()
  }
}

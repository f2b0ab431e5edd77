/** A model of etcd on simulated time. tests/cluster/coordinator.test.ts holds it to the same contract as the real one. */

import type { Random } from '@orbitkv/base'
import { type Coordinator, coordinatorErrors, type Entry, type Listing, type Swap } from '@orbitkv/coordination'
import type { Clock, Timer } from '@orbitkv/runtime'

const timeoutMs = 2000

type Change = Entry & Pick<Swap, 'lease'>

export class SimulatedCoordinator {
  isDown = false
  /** It has exceeded its space quota, and refuses whatever would store something. */
  isFull = false
  /** Whether one message in twenty takes up to 300 ms. */
  hasSlowMessages = true
  /** The oldest revision that it retains. Watches are not affected. */
  compactedTo = 0
  readonly #clock: Clock
  readonly #random: Random
  readonly #leases = new Map<string, { ttlMs: number; timer?: Timer }>()
  readonly #watchers = new Set<() => void>()
  /** Every change; the revision is its length. */
  #history: Change[] = []
  /** The last change of each key. */
  #latest = new Map<string, Change>()

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#random = random
  }

  get revision(): number {
    return this.#history.length
  }

  /** Goes back to a revision, as a restore from a backup does. 0 loses everything. */
  restore(revision: number): void {
    this.#history = this.#history.slice(0, revision)
    this.#latest = new Map(this.#history.map((entry) => [entry.key, entry]))
    const restored = this.#current().flatMap(({ lease }) => lease ?? [])
    for (const lease of [...this.#leases.keys(), ...restored]) this.#expire(lease)
    for (const notify of this.#watchers) notify()
  }

  /** Copies its state. The returned function puts that copy in place, whatever has happened since. */
  snapshot(): () => void {
    const history = [...this.#history]
    return () => {
      this.#history = history
      this.restore(history.length)
    }
  }

  /** Adds revisions that change no record. */
  skip(count: number): void {
    for (let left = count; left > 0; left--)
      this.#history.push({ key: 'other', value: undefined, revision: this.revision + 1 })
  }

  /** Deletes a key, as an operator might by mistake. */
  remove(key: string): void {
    this.#write(key)
  }

  /** A client whose replies arrive on `clock`. Requests and replies are lost while it is not reachable. */
  connect(clock: Clock, isReachable: () => boolean = () => true): Coordinator {
    let isClosed = false
    const isUp = (): boolean => !this.isDown && !isClosed && isReachable()
    const call = <Result>(run: () => Result): Promise<Result> =>
      new Promise((resolve, reject) => {
        const fail = (): void => reject(coordinatorErrors.unavailable({ endpoints: 'simulation', reason: 'timeout' }))
        const timer = clock.after(isClosed ? 0 : timeoutMs, fail)
        this.#clock.after(this.#delayMs(), () => {
          if (!isUp()) return
          const result = run()
          clock.after(this.#delayMs(), () => {
            if (!isUp()) return
            timer.cancel()
            resolve(result)
          })
        })
      })
    const write = async <Result>(run: () => Result): Promise<Result> => {
      const outcome = await call(() => (this.isFull ? undefined : { result: run() }))
      if (outcome !== undefined) return outcome.result
      throw coordinatorErrors.unavailable({ endpoints: 'simulation', reason: 'database space exceeded' })
    }
    return {
      list: (after) => call(() => this.#list(after)),
      swap: (swap) => write(() => this.#swap(swap)),
      retains: (revision) => call(() => this.compactedTo <= revision && revision <= this.revision),
      grant: (ttlMs) => write(() => this.#grant(ttlMs)),
      renew: (lease) => call(() => this.#renew(lease)),
      revoke: (lease) => call(() => this.#expire(lease)),
      watch: (revision, onEntries, onBreak) => {
        const history = this.#history
        const deliver = (): void => {
          if (!this.#watchers.has(notify)) return
          if (isUp() && history === this.#history) onEntries(history.slice(revision))
          else if (this.#watchers.delete(notify)) onBreak()
          revision = history.length
        }
        const notify = (): void => void clock.after(this.#delayMs(), deliver)
        this.#watchers.add(notify)
        notify()
        return () => void this.#watchers.delete(notify)
      },
      close: () => {
        isClosed = true
      },
    }
  }

  #current(): Change[] {
    return [...this.#latest.values()].filter(({ value }) => value !== undefined)
  }

  #list(after: number | undefined): Listing {
    const entries = this.#current()
    if (after === undefined) return { entries, revision: this.revision }
    return {
      entries: entries.filter(({ revision }) => revision > after),
      revision: this.revision,
      count: entries.length,
    }
  }

  #swap({ key, expected, value, lease }: Swap): number | undefined {
    if (lease !== undefined && !this.#leases.has(lease)) return undefined
    if (this.#latest.get(key)?.value !== expected) return undefined
    this.#write(key, value, lease)
    return this.revision
  }

  #write(key: string, value?: string, lease?: string): void {
    const change = { key, value, lease, revision: this.revision + 1 }
    this.#history.push(change)
    this.#latest.set(key, change)
    for (const notify of this.#watchers) notify()
  }

  #grant(ttlMs: number): string {
    const id = String(this.#random.uint32())
    this.#leases.set(id, { ttlMs })
    this.#renew(id)
    return id
  }

  #renew(id: string): boolean {
    const lease = this.#leases.get(id)
    if (lease === undefined) return false
    lease.timer?.cancel()
    lease.timer = this.#clock.after(lease.ttlMs, () => this.#expire(id))
    return true
  }

  #expire(id: string): void {
    this.#leases.delete(id)
    for (const { key, lease } of this.#current()) if (lease === id) this.#write(key)
  }

  #delayMs(): number {
    return this.#random.chance(20) && this.hasSlowMessages ? this.#random.between(20, 300) : this.#random.between(1, 5)
  }
}

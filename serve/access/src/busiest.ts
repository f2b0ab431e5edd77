/**
 * Estimates which users, addresses, prefixes and keys cause most operations and most running time, over the last one or two windows.
 *
 * The first operations of a window are all counted, so a light load is exact. Later ones are sampled at random intervals,
 * which a periodic load cannot evade, and each sample stands for its interval. Time is sampled too: the request during which
 * a millisecond ends is charged with it. A full table drops its quieter half, so a name is never overcounted by another.
 */

import { Random, second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { ClientProtocol } from './clients.ts'

export const busiestKinds = ['users', 'addresses', 'prefixes', 'keys'] as const
export type BusiestKind = (typeof busiestKinds)[number]

export interface BusyName {
  readonly kind: BusiestKind
  readonly protocol: ClientProtocol
  /** With one character per byte. */
  readonly name: string
  /** Operations per second or, in the list by time, milliseconds of running time per second. */
  readonly perSecond: number
}

export interface Sender {
  readonly protocol: ClientProtocol
  readonly user: string
  readonly address: string
}

const windowMs = 15 * second
const namesMax = 512
/** The longest interval between samples grows by one for this many operations of a window, up to `intervalMax`. */
const operationsPerStep = 256
const intervalMax = 1024
const prefixLevelsMax = 3

class Table {
  /** For each kind, the amounts by protocol and name, which are joined by a space. */
  readonly byKind = new Map(busiestKinds.map((kind) => [kind, new Map<string, number>()]))

  add({ protocol, user, address }: Sender, key: string | undefined, amount: number): void {
    this.#add('users', protocol, user, amount)
    this.#add('addresses', protocol, address, amount)
    if (key === undefined) return
    this.#add('keys', protocol, key, amount)
    for (let end = 1, levels = 0; end < key.length && levels < prefixLevelsMax; end++) {
      if (key[end] !== ':' && key[end] !== '/') continue
      this.#add('prefixes', protocol, key.slice(0, end + 1), amount)
      levels++
    }
  }

  #add(kind: BusiestKind, protocol: ClientProtocol, name: string, amount: number): void {
    const amounts = this.byKind.get(kind)!
    const id = `${protocol} ${name}`
    amounts.set(id, (amounts.get(id) ?? 0) + amount)
    if (amounts.size <= namesMax) return
    for (const [quiet] of [...amounts].sort((a, b) => a[1] - b[1]).slice(0, namesMax / 2)) amounts.delete(quiet)
  }
}

class Window {
  readonly startedMs: number
  readonly counts = new Table()
  readonly ms = new Table()
  operations = 0

  constructor(startedMs: number) {
    this.startedMs = startedMs
  }
}

export class Busiest {
  readonly #clock: Clock
  readonly #random = new Random(1)
  #previous: Window
  #current: Window
  #interval = 1
  #untilSample = 1
  #unchargedMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#previous = new Window(clock.monotonic())
    this.#current = new Window(clock.monotonic())
  }

  /** Call it for every operation, and `count` if it returns true. */
  isSampled(): boolean {
    return --this.#untilSample <= 0
  }

  count(sender: Sender, key: string | undefined): void {
    const window = this.advance()
    const operations = this.#interval
    window.operations += operations
    this.#interval = 1 + this.#random.below(Math.min(Math.ceil(window.operations / operationsPerStep), intervalMax))
    this.#untilSample = this.#interval
    window.counts.add(sender, key, operations)
  }

  /** Call it with the running time of every request, and `countTime` if it returns true. */
  isTimeSampled(ms: number): boolean {
    this.#unchargedMs += ms
    return this.#unchargedMs >= 1
  }

  countTime(sender: Sender, key: string | undefined): void {
    const ms = Math.floor(this.#unchargedMs)
    this.#unchargedMs -= ms
    this.advance().ms.add(sender, key, ms)
  }

  /** A name may appear twice, once for each window. Its rate is the sum. */
  list(by: 'counts' | 'ms' = 'counts'): BusyName[] {
    const current = this.advance()
    const seconds = Math.max(1, (this.#clock.monotonic() - this.#previous.startedMs) / second)
    return [...this.#previous[by].byKind, ...current[by].byKind].flatMap(([kind, counts]) =>
      Array.from(counts, ([id, operations]) => {
        const protocol = id.slice(0, id.indexOf(' ')) as ClientProtocol
        return { kind, protocol, name: id.slice(protocol.length + 1), perSecond: operations / seconds }
      }),
    )
  }

  /** Returns the current window. Call it often, or the long interval of a past burst hides the light load that follows. */
  advance(nowMs: number = this.#clock.monotonic()): Window {
    if (nowMs < this.#current.startedMs + windowMs) return this.#current
    const passed = Math.floor((nowMs - this.#current.startedMs) / windowMs)
    this.#interval = 1
    this.#untilSample = 1
    const startedMs = this.#current.startedMs + passed * windowMs
    this.#previous = passed === 1 ? this.#current : new Window(startedMs - windowMs)
    this.#current = new Window(startedMs)
    return this.#current
  }
}

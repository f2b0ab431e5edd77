/**
 * Estimates which users, addresses, prefixes and keys cause most operations, over the last one or two windows.
 *
 * The first operations of a window are all counted, so a light load is exact. Later ones are sampled at random intervals,
 * which a periodic load cannot evade, and each sample stands for its interval. A full table drops its quieter half, so a
 * name is never overcounted by another.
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
  readonly perSecond: number
}

interface Sender {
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

class Window {
  readonly startedMs: number
  /** For each kind, the operations by protocol and name, which are joined by a space. */
  readonly counts = new Map(busiestKinds.map((kind) => [kind, new Map<string, number>()]))
  operations = 0

  constructor(startedMs: number) {
    this.startedMs = startedMs
  }

  add(kind: BusiestKind, protocol: ClientProtocol, name: string, operations: number): void {
    const counts = this.counts.get(kind)!
    const id = `${protocol} ${name}`
    counts.set(id, (counts.get(id) ?? 0) + operations)
    if (counts.size <= namesMax) return
    for (const [quiet] of [...counts].sort((a, b) => a[1] - b[1]).slice(0, namesMax / 2)) counts.delete(quiet)
  }
}

export class Busiest {
  readonly #clock: Clock
  readonly #random = new Random(1)
  #previous: Window
  #current: Window
  #interval = 1
  #untilSample = 1

  constructor(clock: Clock) {
    this.#clock = clock
    this.#previous = new Window(clock.monotonic())
    this.#current = new Window(clock.monotonic())
  }

  /** Call it for every operation, and `count` if it returns true. */
  isSampled(): boolean {
    return --this.#untilSample <= 0
  }

  count({ protocol, user, address }: Sender, key: string | undefined): void {
    const window = this.advance()
    const operations = this.#interval
    window.operations += operations
    this.#interval = 1 + this.#random.below(Math.min(Math.ceil(window.operations / operationsPerStep), intervalMax))
    this.#untilSample = this.#interval
    window.add('users', protocol, user, operations)
    window.add('addresses', protocol, address, operations)
    if (key === undefined) return
    window.add('keys', protocol, key, operations)
    for (let end = 1, levels = 0; end < key.length && levels < prefixLevelsMax; end++) {
      if (key[end] !== ':' && key[end] !== '/') continue
      window.add('prefixes', protocol, key.slice(0, end + 1), operations)
      levels++
    }
  }

  /** A name may appear twice, once for each window. Its rate is the sum. */
  list(): BusyName[] {
    const current = this.advance()
    const seconds = Math.max(1, (this.#clock.monotonic() - this.#previous.startedMs) / second)
    return [...this.#previous.counts, ...current.counts].flatMap(([kind, counts]) =>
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

/** Makes any engine behave as if part of its data were on a slow disk, for tests and simulations of loading. */

import { Random } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { Engine } from '../contract.ts'
import { Loads } from '../loads.ts'

export interface MissOptions {
  readonly seed: number
  /** The share of reads and scan steps that miss in a request's first attempt. It falls with each retry. Default: 0.3. */
  readonly share?: number
  /** Without a clock, a load ends after a few microtasks. */
  readonly clock?: Clock
  /** With a clock, the longest load. Default: 5. */
  readonly delayMsMax?: number
}

export interface InjectedMisses {
  /** May be changed at any time. */
  share: number
  /** The number of misses thrown so far. */
  count: number
  /** If set, this many more reads succeed. The next one misses, and so does every other until its load has ended. */
  readsUntilMiss?: number | undefined
}

/** Makes random reads inside attempts miss. `target` is an engine, or a store, whose engine it then changes. */
export function injectMisses(target: object, options: MissOptions): InjectedMisses {
  const engine = ('engine' in target ? target.engine : target) as Engine
  const { clock, delayMsMax = 5 } = options
  const random = new Random(options.seed)
  const fraction = (): number => random.uint32() / 2 ** 32
  let loading: Promise<void> | undefined
  const injected: InjectedMisses = { share: options.share ?? 0.3, count: 0 }

  async function delay(share: number): Promise<void> {
    if (clock !== undefined) return clock.sleep(share * delayMsMax)
    for (let steps = 8 * share; steps > 0; steps--) await undefined
  }

  function mayMiss(): void {
    if (Loads.mayMiss && injected.readsUntilMiss !== undefined && injected.readsUntilMiss-- === 0) {
      injected.count++
      loading = delay(1).then(() => {
        loading = undefined
      })
    }
    if (Loads.mayMiss && loading !== undefined) Loads.throwMiss(loading)
    // A real scan loads more records with each retry, and so misses less often.
    if (!Loads.mayMiss || fraction() >= (injected.share * 32) / Loads.readAhead) return
    injected.count++
    Loads.throwMiss(delay(fraction()))
  }

  function missing<Args extends unknown[], Result>(read: (...args: Args) => Result): (...args: Args) => Result {
    return (...args) => {
      mayMiss()
      return read.apply(engine, args)
    }
  }

  const { range, changes } = engine
  Object.defineProperty(engine, 'mayMiss', { value: true })
  engine.get = missing(engine.get)
  engine.count = missing(engine.count)
  engine.sample = missing(engine.sample)
  engine.readForWrite = missing(engine.readForWrite)
  engine.range = (...args) => steps(range.apply(engine, args)[Symbol.iterator]())
  engine.changes = (...args) => steps(changes.apply(engine, args))
  return injected

  function steps<Item>(items: Iterator<Item>): IterableIterator<Item> {
    return {
      [Symbol.iterator]() {
        return this
      },
      next: missing(() => items.next()),
      return: (value) => items.return?.(value) ?? { value, done: true },
    }
  }
}

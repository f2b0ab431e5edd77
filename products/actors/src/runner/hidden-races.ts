/**
 * Finds the waits that have lost a race from within an async function, as in `Promise.race([approval(), ctx.sleep(1000)])`. The promise
 * of such a function cannot be watched. But a race in which `ctx` sees only one member has another, and the wait that was begun last
 * before the race is taken to be that one's.
 *
 * Invariant: a wrong guess only delays a signal. The wait takes it once the method awaits nothing else, or races a function again.
 */

import { childSignal } from '../journal-types.ts'
import type { BegunEntry } from './begun-entries.ts'
import { isDecided } from './watched-promise.ts'

export class HiddenRaces {
  readonly #combinators = new WeakSet<object>()
  /** The races with one visible member, each with the wait that stands for its hidden one. */
  readonly #races = new Map<object, BegunEntry | undefined>()

  get losers(): BegunEntry[] {
    if (![...this.#races.keys()].every(isDecided)) return []
    return [...this.#races.values()].filter((wait) => wait !== undefined)
  }

  /** Call it from within the combinator, with the entry that the method has begun just before or after this member. */
  onMember(combinator: object, rival: BegunEntry | undefined): void {
    if (this.#combinators.has(combinator)) {
      this.#races.delete(combinator)
      return
    }
    this.#combinators.add(combinator)
    const isWait =
      rival?.request.kind === 'signal' && !rival.request.name.startsWith(childSignal) && rival.promise.isAwaited
    // `Promise.all` passes functions that look the same, so only the stack tells a race.
    if ((isWait || this.#races.size > 0) && /\.(race|any) \(<anonymous>\)/.test(new Error().stack ?? '')) {
      this.#races.set(combinator, isWait ? rival : undefined)
    }
  }
}

/**
 * Gives a transaction its turn beside loops of merges, which would otherwise change its key during every attempt. After a
 * conflict, merges of the key still take effect at once, but their results are delayed, so the loops that await them pause.
 *
 * A pause ends when a transaction wins the key, or at a limit that doubles each time it is reached. Each pause needs a new
 * conflict. A transaction that can never win therefore delays the merges of a key by at most 1.55 s in 10 s.
 */

import type { Clock, Timer } from '@orbitkv/runtime'

const pauseMsMin = 50
const pauseMsMax = 800
const contestMsMax = 10_000
const contestsMax = 1024

interface Contest {
  readonly endMs: number
  /** Whether a transaction has conflicted since the last pause began. */
  isWanted: boolean
  pauseMs: number
  pause?: { readonly ended: Promise<void>; readonly end: () => void; readonly timer: Timer } | undefined
}

/** A key is named by its hash. */
export class ContestedKeys {
  readonly #clock: Pick<Clock, 'after' | 'monotonic'>
  /** Oldest first. */
  readonly #contests = new Map<number, Contest>()

  constructor(clock: Pick<Clock, 'after' | 'monotonic'>) {
    this.#clock = clock
  }

  get isEmpty(): boolean {
    this.#endOld()
    return this.#contests.size === 0
  }

  has(key: number): boolean {
    return this.#contests.has(key)
  }

  noteConflict(key: number): void {
    this.#endOld()
    const contest = this.#contests.get(key)
    if (contest !== undefined) contest.isWanted = true
    else this.#contests.set(key, { endMs: this.#clock.monotonic() + contestMsMax, isWanted: true, pauseMs: pauseMsMin })
  }

  end(key: number): void {
    const pause = this.#contests.get(key)?.pause
    this.#contests.delete(key)
    pause?.timer.cancel()
    pause?.end()
  }

  /** What a merge of the key must await before it returns its result, if anything. */
  giveWay(key: number): Promise<void> | undefined {
    const contest = this.#contests.get(key)
    if (contest?.isWanted && contest.pause === undefined && contest.pauseMs <= pauseMsMax) {
      const { promise: ended, resolve: end } = Promise.withResolvers<void>()
      const expire = (): void => {
        contest.pause = undefined
        contest.pauseMs *= 2
        end()
      }
      contest.isWanted = false
      contest.pause = { ended, end, timer: this.#clock.after(contest.pauseMs, expire, { keepsAlive: true }) }
    }
    return contest?.pause?.ended
  }

  #endOld(): void {
    if (this.#contests.size === 0) return
    for (const [key, { endMs }] of this.#contests) {
      if (this.#contests.size < contestsMax && endMs > this.#clock.monotonic()) return
      this.end(key)
    }
  }
}

/**
 * Sizes the W-TinyLFU window by hill climbing. Each period, the size moves one step: in the same direction if the hit rate
 * improved, and in the opposite one otherwise. Steps decay until a large change in the hit rate indicates a new workload.
 */

const initialShare = 0.01
const shareMax = 0.8
const initialStep = 0.0625
const stepDecay = 0.98
/** A change in the hit rate of at least this much resets the step size. */
const restartChange = 0.05
/** The length of a sampling period, in accesses per cache entry, and its minimum. */
const usesPerEntry = 10
const usesMin = 1000

export class WindowClimber {
  /** The window's fraction of the cache's size limit. */
  share = initialShare
  #step = initialStep
  #uses = 0
  #hits = 0
  #hitRateBefore = 0

  /** Records an access: a hit, or the insertion of a missing key. */
  use(isHit: boolean, entries: number): void {
    if (isHit) this.#hits++
    if (++this.#uses < Math.max(usesPerEntry * entries, usesMin)) return
    const hitRate = this.#hits / this.#uses
    const change = hitRate - this.#hitRateBefore
    this.#hitRateBefore = hitRate
    this.#uses = 0
    this.#hits = 0
    const direction = change >= 0 ? Math.sign(this.#step) : -Math.sign(this.#step)
    const size = Math.abs(change) >= restartChange ? initialStep : Math.abs(this.#step) * stepDecay
    this.#step = direction * size
    this.share = Math.min(Math.max(this.share + this.#step, initialShare), shareMax)
  }
}

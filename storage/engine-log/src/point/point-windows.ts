/**
 * Compact addresses for log locations. The point index has 40 bits per location, but segment numbers grow without
 * bound.
 *
 * A window is a 64 MiB part of a segment. Windows are numbered densely and reused when their segment is removed, so
 * 2^17 of them address 8 TiB of log. `admit` reserves a segment's windows before it is appended to, so running out
 * fails before anything has changed.
 */

import { engineErrors } from '@orbitkv/engine'

/** Log2 of the window size in 8-byte units. */
export const windowShift = 23
export const windowMask: number = (1 << windowShift) - 1
export const windowsMax: number = 1 << 17

/** Bits for a window's index within its segment. The largest segment is 1 GiB plus a batch header. */
const partBits = 6

export class PointWindows {
  readonly #windowsMax: number
  /** Per window: its segment, and the offset8 at which it starts. */
  readonly segments: number[] = []
  readonly starts: number[] = []
  readonly #free: number[] = []
  /** Maps each 64 MiB part of a segment to its window number. The key is `segment * 2 ** partBits` plus the part. */
  readonly #windows = new Map<number, number>()
  /** Caches the last lookup, since consecutive appends stay in one window. */
  #lastPart = -1
  #lastWindow = 0

  constructor(most: number) {
    this.#windowsMax = most
  }

  /** Reserves the windows of a whole segment, or throws `engine.log_too_large` and changes nothing. */
  admit(segment: number, capacityBytes: number): void {
    const first = segment * 2 ** partBits
    const last = first + ((capacityBytes - 1) >>> (windowShift + 3))
    let missing = 0
    for (let part = first; part <= last; part++) if (!this.#windows.has(part)) missing++
    if (missing > this.#windowsMax - this.#windows.size) throw this.#tooLarge()
    for (let part = first; part <= last; part++) if (!this.#windows.has(part)) this.#add(part)
  }

  /** The window that contains a location. */
  windowOf(segment: number, offset8: number): number {
    const part = segment * 2 ** partBits + (offset8 >>> windowShift)
    if (part !== this.#lastPart) {
      this.#lastWindow = this.#windows.get(part) ?? this.#add(part)
      this.#lastPart = part
    }
    return this.#lastWindow
  }

  /** Frees a removed segment's windows for reuse. No entry may still refer to them. */
  release(segment: number): void {
    const first = segment * 2 ** partBits
    for (let part = first; part < first + 2 ** partBits; part++) {
      const window = this.#windows.get(part)
      if (window === undefined) continue
      this.#windows.delete(part)
      this.#free.push(window)
    }
    this.#lastPart = -1
  }

  /** Visits each window in order. A free window is reported with segment 0. */
  forEach(visit: (segment: number, start: number) => void): void {
    const free = new Set(this.#free)
    for (let window = 0; window < this.segments.length; window++) {
      if (free.has(window)) visit(0, 0)
      else visit(this.segments[window], this.starts[window])
    }
  }

  /** Restores the next window from what `forEach` reported. */
  restore(segment: number, start: number): void {
    const window = this.segments.length
    this.segments[window] = segment
    this.starts[window] = start
    if (segment === 0) this.#free.push(window)
    else this.#windows.set(segment * 2 ** partBits + (start >>> windowShift), window)
  }

  #add(part: number): number {
    const window = this.#free.pop() ?? this.segments.length
    if (window >= this.#windowsMax) throw this.#tooLarge()
    this.segments[window] = Math.floor(part / 2 ** partBits)
    // Use `<<`, not `*`, to get an int32. V8 represents the result of this `%` as a double. With `*`, every offset
    // computed from it would be a double too, which deoptimizes code compiled for integers.
    this.starts[window] = (part % 2 ** partBits) << windowShift
    this.#windows.set(part, window)
    return window
  }

  #tooLarge(): Error {
    return engineErrors.log_too_large({ pieces: this.#windowsMax })
  }
}

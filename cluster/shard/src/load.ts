/** Measures the recent load of a shard: operations per slot, and the most used keys of a sample. */

import { slotCount } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'

export interface LoadReport {
  /** The time that the figures cover. */
  readonly measuredMs: number
  readonly operationsPerSecond: number
  /** The slot that divides the load most evenly between the slots below it and the rest. Undefined without load. */
  readonly medianSlot: number | undefined
  /** The busiest slot and its share of the operations, from 0 to 1. */
  readonly hotSlot: { readonly slot: number; readonly share: number } | undefined
  /** The most used key, and a lower bound for its share of the sampled keys. */
  readonly hotKey: { readonly key: Uint8Array; readonly share: number } | undefined
}

/** A report covers the window that is open and the one before it. */
export const loadWindowMs = 10_000
const sampleGapMean = 32
const keysTrackedMax = 32

class Window {
  readonly startedMs: number
  /** Absent while the shard is idle. */
  bySlot: Uint32Array | undefined
  /** Misra-Gries counters: a key with more than 1 / `keysTrackedMax` of the samples is always among them. */
  readonly byKey = new Map<string, number>()
  samples = 0

  constructor(startedMs: number) {
    this.startedMs = startedMs
  }

  sample(key: string): void {
    this.samples++
    const count = this.byKey.get(key)
    if (count !== undefined || this.byKey.size < keysTrackedMax) this.byKey.set(key, (count ?? 0) + 1)
    else for (const [other, its] of this.byKey) its === 1 ? this.byKey.delete(other) : this.byKey.set(other, its - 1)
  }
}

export class LoadMeter {
  readonly #clock: Clock
  #current: Window
  #previous: Window
  #untilSample = 1
  #gapState = 1

  constructor(clock: Clock) {
    this.#clock = clock
    this.#current = new Window(clock.monotonic())
    this.#previous = new Window(clock.monotonic())
  }

  noteSlot(slot: number): void {
    this.#current.bySlot ??= new Uint32Array(slotCount)
    this.#current.bySlot[slot]++
  }

  noteKey(bytes: Uint8Array, start: number, end: number): void {
    if (--this.#untilSample > 0) return
    // A fixed gap would always meet the same key of a repeating pipeline.
    this.#gapState = (this.#gapState * 75 + 74) % 65_537
    this.#untilSample = 1 + (this.#gapState % (2 * sampleGapMean - 1))
    this.#current.sample(Buffer.from(bytes.subarray(start, end)).toString('latin1'))
  }

  tick(): void {
    const nowMs = this.#clock.monotonic()
    if (nowMs - this.#current.startedMs < loadWindowMs) return
    this.#previous = this.#current
    this.#current = new Window(nowMs)
  }

  report(): LoadReport {
    const [older, newer] = [this.#previous, this.#current]
    const measuredMs = this.#clock.monotonic() - older.startedMs
    const bySlot = new Uint32Array((older.bySlot ?? newer.bySlot)?.length ?? 0)
    let [total, slot] = [0, 0]
    for (let i = 0; i < bySlot.length; i++) {
      bySlot[i] = (older.bySlot?.[i] ?? 0) + (newer.bySlot?.[i] ?? 0)
      total += bySlot[i]
      if (bySlot[i] > bySlot[slot]) slot = i
    }
    const byKey = new Map(older.byKey)
    for (const [key, count] of newer.byKey) byKey.set(key, count + (byKey.get(key) ?? 0))
    const [top] = [...byKey].sort((a, b) => b[1] - a[1])
    return {
      measuredMs,
      operationsPerSecond: Math.round((1000 * total) / Math.max(measuredMs, 1)),
      medianSlot: total === 0 ? undefined : medianOf(bySlot, total),
      hotSlot: total === 0 ? undefined : { slot, share: bySlot[slot] / total },
      hotKey: top && { key: Buffer.from(top[0], 'latin1'), share: top[1] / (older.samples + newer.samples) },
    }
  }
}

function medianOf(bySlot: Uint32Array, total: number): number {
  let slot = 0
  for (let below = 0; below + bySlot[slot] / 2 < total / 2; slot++) below += bySlot[slot]
  return slot
}

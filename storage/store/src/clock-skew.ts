/**
 * Keeps expiry running across restarts while the store's time is ahead of the wall clock. That happens when a wall
 * clock that was wrongly set ahead is corrected, because the store's time never goes back. The store records its time
 * and the skew, and the next open advances that time by the wall time that has passed. Format:
 * docs/formats/keyspaces-v1.md
 */

import { encodeText } from '@orbitkv/bytes'
import { type Change, copyValue, type Engine, putChange, unlessCorrupt } from '@orbitkv/engine'
import type { History } from './history.ts'
import { historyKeyspace } from './keyspaces.ts'
import type { SteadyClock } from './steady-clock.ts'

const key = encodeText('clock')
/** A skew, or a change in skew, below this is not recorded. Ignoring it delays expiry by at most this much. */
const skewMsMin = 10_000
/**
 * The longest downtime that is added to the store's time. A longer one more likely means that the wall clock was
 * decades behind, and adding it would expire every key.
 */
const downtimeMsMax = 366 * 86_400_000

export class ClockSkew {
  readonly #clock: SteadyClock
  /**
   * Whether the skew is recorded. False on replicas, where another machine with a different wall clock would read the
   * record.
   */
  readonly #isOn: boolean
  #recordedMs = 0
  /** The last revision from before the time ran ahead, if the history still had it when the skew was first recorded. */
  revisionBefore: number | undefined

  /** Advances the clock by the store's downtime: the time that passed while it was closed. */
  constructor(engine: Engine, clock: SteadyClock) {
    this.#clock = clock
    this.#isOn = engine.replication === undefined
    // A corrupt record is treated as missing, so keys may expire late, but never early.
    const record = this.#isOn ? unlessCorrupt(() => engine.get(historyKeyspace, key, 0, key.length)) : undefined
    if (record === undefined) return
    const view = new DataView(copyValue(record).buffer)
    this.#recordedMs = view.getFloat64(8)
    if (view.byteLength > 16) this.revisionBefore = view.getFloat64(16)
    const lastKnown = clock.notBefore(Math.max(view.getFloat64(0), engine.appendedTime))
    const downtimeMs = this.#recordedMs - clock.skewMs
    if (clock.skewMs >= skewMsMin && downtimeMs <= downtimeMsMax) clock.notBefore(lastKnown + downtimeMs)
  }

  /** Whether the skew at the clock's last reading differs from the recorded one. */
  get hasChanged(): boolean {
    return Math.abs(this.#clock.skewMs - this.#recordedMs) >= skewMsMin && this.#isOn
  }

  /**
   * Records the store's time and the skew through `append`. Does nothing if both the current and the recorded skew are
   * negligible.
   */
  save(append: (change: Change) => void, history: History): void {
    const now = this.#clock.now()
    const { skewMs } = this.#clock
    if (!this.#isOn || Math.max(skewMs, this.#recordedMs) < skewMsMin) return
    if (this.#recordedMs < skewMsMin) this.revisionBefore = history.revisionByClock(now - skewMs)
    const view = new DataView(new ArrayBuffer(skewMs < skewMsMin ? 16 : 24))
    view.setFloat64(0, now)
    view.setFloat64(8, skewMs)
    if (skewMs < skewMsMin) this.revisionBefore = undefined
    else view.setFloat64(16, this.revisionBefore ?? 0)
    append(putChange(historyKeyspace, key, new Uint8Array(view.buffer)))
    this.#recordedMs = skewMs
  }
}

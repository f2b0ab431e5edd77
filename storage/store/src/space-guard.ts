/**
 * Reclaims disk space in two cases where the rate-limited background compaction (compactor.ts) would be too late.
 *
 * 1. When overwritten data outgrows the free space, history that no snapshot or watch needs is dropped, oldest first,
 *    and compacted away.
 * 2. A process's first write catches up on overdue compaction, since the process may exit before any timer fires.
 *
 * Reasons: docs/decisions/compaction.md
 */

import { isError, MiB } from '@orbitkv/base'
import type { Engine, Space } from '@orbitkv/engine'
import { type Clock, Sleeper, type Timer } from '@orbitkv/runtime'
import { paceOf } from './compaction-pace.ts'
import type { Compactor } from './compactor.ts'
import type { StoreConfig } from './config.ts'
import type { History } from './history.ts'

const tickMs = 1000
/** Free space is checked again after this fraction of it has been written, or after `checkBytesMax`. */
const checkShare = 1 / 16
const checkBytesMax = 16 * MiB
/** History is dropped early only if overwritten data is at least this fraction of the store. */
const deadShareMin = 0.05
/** Writers wait once overwritten data is this many times the free space. */
const stallFactor = 3
const stallMsMax = 250
/**
 * Once overwritten data is this many times the free space, all unpinned history is dropped at once, because compaction
 * has no space to copy retained data.
 */
const fullFactor = 8
/**
 * How long to wait before trying again after a compaction pass freed nothing. Ignored if more history can be dropped.
 */
const retryMs = 30_000
/**
 * A process's first write waits for overdue compaction. No further compaction pass is started for it after this time.
 */
const catchUpMsMax = 1000

export interface SpaceGuardOptions {
  readonly engine: Engine
  readonly clock: Clock
  readonly config: StoreConfig
  readonly history: History
  readonly compactor: Compactor
}

export class SpaceGuard {
  /** Revisions of history that were dropped early. */
  revisionsYielded = 0
  failure: Error | undefined
  readonly #options: SpaceGuardOptions
  readonly #writers: Sleeper
  #running: Promise<void> | undefined
  /** Which writers must wait for the running pass. */
  #stalls: 'nobody' | 'embedded' | 'everybody' = 'nobody'
  #bytesUntilCheck = 0
  #hasWritten = false
  #retryAtMs = 0
  #timer: Timer | undefined
  #isOn: boolean

  constructor(options: SpaceGuardOptions) {
    const { engine, config } = options
    this.#options = options
    this.#writers = new Sleeper(options.clock)
    this.#isOn = config.compaction && engine.capabilities.compaction && engine.space !== undefined
    this.#schedule()
  }

  recordWrite(bytes: number): void {
    this.#bytesUntilCheck -= bytes
    this.#schedule()
    if (this.#bytesUntilCheck > 0 || !this.#isOn) return
    const { deadBytes } = this.#check()
    if (this.#hasWritten) return
    this.#hasWritten = true
    if (this.#running !== undefined || !this.#isOverdue(deadBytes)) return
    this.#stalls = 'embedded'
    this.#start(() => this.#catchUp())
  }

  /** What a writer must await before it is acknowledged, if anything. */
  stall(isServer: boolean): Promise<void> | undefined {
    if (this.#stalls === 'everybody') return this.#writers.sleep(stallMsMax)
    return this.#stalls === 'embedded' && !isServer ? this.#running : undefined
  }

  stop(): void {
    this.#isOn = false
    this.#timer?.cancel()
  }

  /** Another program may fill the disk at any time, but that matters only to a store with something to reclaim. */
  #schedule(): void {
    if (this.#timer !== undefined || !this.#isOn) return
    this.#timer = this.#options.clock.after(tickMs, () => {
      this.#timer = undefined
      if (this.#check().deadBytes > 0) this.#schedule()
    })
  }

  #check(): Space {
    const space = this.#space()
    this.#bytesUntilCheck = Math.min(space.freeBytes * checkShare, checkBytesMax)
    if (!this.#isShort(space)) return space
    const mayHelp = this.#canYield || this.#options.clock.monotonic() >= this.#retryAtMs
    if (this.#running === undefined && mayHelp) this.#start(() => this.#relieve())
    if (this.#running !== undefined && space.deadBytes > stallFactor * space.freeBytes) this.#stalls = 'everybody'
    return space
  }

  #start(work: () => Promise<void>): void {
    const { clock } = this.#options
    this.failure = undefined
    // Deferred to a later turn of the event loop, because the caller is in the middle of a write.
    this.#running = clock
      .turn()
      .then(work)
      .catch((error: unknown) => {
        this.failure = isError(error) ? error : new Error(String(error))
        this.#retryAtMs = clock.monotonic() + retryMs
      })
      .finally(() => {
        this.#running = undefined
        this.#stalls = 'nobody'
        this.#writers.wake()
      })
  }

  async #relieve(): Promise<void> {
    const { engine, clock, history, compactor } = this.#options
    let hasFreed = true
    for (let space = this.#space(); this.#isOn && this.#isShort(space); space = this.#space()) {
      const isFull = space.deadBytes > fullFactor * space.freeBytes
      if (this.#canYield && (isFull || !hasFreed || engine.reclaimableBytes < space.deadBytes / 4)) {
        this.revisionsYielded += await history.dropOldest(isFull ? 1 : 1 / 2)
      } else if (!hasFreed) {
        this.#retryAtMs = clock.monotonic() + retryMs
        return
      }
      hasFreed = (await compactor.compactOnce()) > 0
    }
  }

  async #catchUp(): Promise<void> {
    const { engine, clock, history, compactor } = this.#options
    await history.dropExpired()
    const endMs = clock.monotonic() + catchUpMsMax
    while (this.#isOn && this.#isOverdue(engine.reclaimableBytes)) {
      if ((await compactor.compactOnce()) === 0 || clock.monotonic() > endMs) break
    }
    // The process may end without closing the store, and the next one would then repeat these passes.
    if (this.#isOn) await compactor.hurry(async () => engine.commitCompactions?.())
  }

  get #canYield(): boolean {
    return this.#options.config.historyYields && this.#options.history.hasUnpinned
  }

  #isShort({ deadBytes, freeBytes }: Space): boolean {
    return deadBytes > freeBytes && deadBytes >= this.#options.engine.storedBytes * deadShareMin
  }

  #isOverdue(garbageBytes: number): boolean {
    const { engine, config } = this.#options
    return paceOf({ garbageBytes, storedBytes: engine.storedBytes }, config).isDue
  }

  #space(): Space {
    return this.#options.engine.space?.() ?? { deadBytes: 0, freeBytes: Number.POSITIVE_INFINITY }
  }
}

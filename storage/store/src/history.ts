/**
 * History retention: decides which old revisions stay readable, and tells the engine which it may discard.
 *
 * Revisions are retained within limits on age, count and size, and `compactTo` discards all those before a given one. A
 * snapshot, or a watch that is reading the log, pins its revision, which keeps it beyond those limits.
 */

import { type OrbitError, unlessCode } from '@orbitkv/base'
import {
  type Batch,
  type Change,
  copyValue,
  type Engine,
  engineErrors,
  type HistoryStart,
  historyChange,
  historyRevisionStep,
  historySkipping,
  Loads,
  latest,
  putChange,
  readAllHistories,
  retryCold,
  unlessCorrupt,
} from '@orbitkv/engine'
import { type Clock, every, type Timer, UpkeepJob } from '@orbitkv/runtime'
import type { StoreConfig } from './config.ts'
import { storeErrors } from './errors.ts'
import { historyKeyspace } from './keyspaces.ts'
import { RangeHolds } from './range-holds.ts'
import type { ForcedRecovery } from './replication/types.ts'

const tickMs = 1000
/** The maximum number of `Engine.retain` calls in one `tick`. Each call drops a bounded number of old versions. */
const callsPerTick = 4
/** A piece of trimming takes no further versions after this time. Dropping those that it has taken needs about as long. */
const pieceMs = 0.25
const empty = new Uint8Array(0)
/** The maximum number of pins that `pins` lists, oldest first. */
const pinsListedMax = 16

/** What can pin an old revision: a snapshot, or a watch that is reading the log. */
export type Holder = 'snapshot' | 'watch'

/** Describes a pin on an old revision. */
export interface PinStats {
  readonly holder: Holder
  /** A label that identifies the holder, such as `SnapshotOptions.name`. May be empty. */
  readonly name: string
  readonly revision: number
  /** When the pin was created, in Unix milliseconds. */
  readonly since: number
  /** Bytes of log written since the pinned revision, which cannot be reclaimed. */
  readonly heldBytes: number
}

/** Keeps a revision readable until it is released. */
export interface Pin {
  readonly revision: number
  /** Set if the pin was revoked for exceeding `pinMsMax` or `pinBytesMax`. */
  readonly failure: OrbitError | undefined
  /** Advances the pin to a later revision, releasing the earlier ones. */
  move(revision: number): void
  release(): void
}

class RevisionPin implements Pin {
  readonly holder: Holder
  readonly name: string
  revision: number
  readonly sinceMs: number
  readonly startedMs: number
  failure: OrbitError | undefined
  readonly #pins: Set<RevisionPin>

  constructor(pins: Set<RevisionPin>, holder: Holder, name: string, revision: number, clock: Clock) {
    this.#pins = pins
    this.holder = holder
    this.name = name
    this.revision = revision
    this.sinceMs = clock.now()
    this.startedMs = clock.monotonic()
    pins.add(this)
  }

  move(revision: number): void {
    this.revision = Math.max(this.revision, revision)
  }

  release(): void {
    this.#pins.delete(this)
  }
}

export class History {
  /** How many histories the store has started (histories.ts in @orbitkv/engine). Each has a record. */
  startCount = 0
  readonly ranges: RangeHolds
  readonly #engine: Engine
  readonly #clock: Clock
  readonly #config: StoreConfig
  readonly #pins = new Set<RevisionPin>()
  /** Revisions before this one were discarded by `compactTo`. */
  #compactedTo = 0
  #starts: readonly HistoryStart[] = []
  /** The published revision minus the published position, at the last `reload`. */
  #skipped = Number.NEGATIVE_INFINITY
  /** The tick that is waiting for the disk. */
  #loading: Promise<unknown> | undefined
  readonly #upkeep: UpkeepJob
  /** Set while old versions are left for a later piece. */
  #nextPiece: Timer | undefined
  readonly #timer: Timer
  #stopped = false

  constructor(engine: Engine, clock: Clock, config: StoreConfig) {
    this.#engine = engine
    this.#clock = clock
    this.#config = config
    this.ranges = new RangeHolds(
      engine,
      clock,
      (revision) => new RevisionPin(this.#pins, 'snapshot', 'range', revision, clock),
    )
    this.#upkeep = new UpkeepJob(clock, { keepsAlive: false })
    // If the record is corrupt, the store opens without it, and at worst serves history that was discarded.
    unlessCorrupt(() => this.reload())
    this.#timer = every(this.#clock, tickMs, () => {
      this.ranges.review()
      this.#trimPiece(() => this.#tick(this.#isPieceOver))
    })
  }

  /**
   * Loads the last committed `compactTo` and the start of the last history, which another process or replica may have
   * written. A replica that receives a restored log has only the history's record to tell it what is unreadable.
   */
  reload(): void {
    const engine = this.#engine
    const record = engine.get(historyKeyspace, empty, 0, 0)
    const revision = record === undefined ? 0 : new DataView(copyValue(record).buffer).getFloat64(0)
    // A follower calls this at every commit, so the histories are read only when revisions have been skipped.
    const skipped = engine.publishedRevision - engine.publishedPosition
    if (revision > this.#compactedTo || skipped > this.#skipped) {
      const starts = readAllHistories(engine)
      this.startCount = starts.length
      this.#starts = starts.filter(({ isLate }) => !isLate)
      const voiding = this.#starts.findLast(({ keepsPositions }) => !keepsPositions)
      this.#compactedTo = Math.max(this.#compactedTo, revision, voiding?.revision ?? 0)
    }
    this.#skipped = skipped
  }

  get snapshotsOpen(): number {
    let open = 0
    for (const { holder } of this.#pins) if (holder === 'snapshot') open++
    return open
  }

  /** The oldest readable revision. */
  get oldestRevision(): number {
    return Math.max(this.#compactedTo, this.#engine.oldestRevision)
  }

  /** The first readable revision from this one on. */
  readableFrom(revision: number): number {
    if (revision <= this.oldestRevision) return this.oldestRevision
    return historySkipping(this.#starts, revision)?.revision ?? revision
  }

  /** Pins a retained revision. Throws `engine.compacted` or `engine.not_yet`. */
  pin(revision: number, holder: Holder, name = ''): Pin {
    const oldest = this.readableFrom(revision)
    if (revision < oldest) throw engineErrors.compacted({ what: 'revision', asked: revision, oldest })
    const newest = this.#engine.publishedRevision
    if (revision > newest) throw engineErrors.not_yet({ asked: revision, newest })
    return new RevisionPin(this.#pins, holder, name, revision, this.#clock)
  }

  /** Lists the oldest pins. */
  pins(): PinStats[] {
    const oldest = [...this.#pins].sort((a, b) => a.revision - b.revision || a.startedMs - b.startedMs)
    return oldest.slice(0, pinsListedMax).map(({ holder, name, revision, sinceMs }) => {
      return { holder, name, revision, since: sinceMs, heldBytes: this.#engine.placeAt(revision).bytesAfter }
    })
  }

  /** The revision that was current at a time. Throws `engine.compacted` if it is no longer retained. */
  revisionAt(time: number): number {
    const { oldestRevision } = this
    if (this.#engine.timeAt(oldestRevision) > time) {
      throw engineErrors.compacted({ what: 'the state at', asked: time, oldest: this.#engine.timeAt(oldestRevision) })
    }
    return this.#newestWhere((revision) => this.#engine.timeAt(revision) <= time)
  }

  /** While the store's time is ahead: the last revision whose time the wall clock has reached, or 0 if it is not retained. */
  revisionByClock(wallTime: number): number {
    return unlessCode('engine.compacted', () => this.revisionAt(wallTime)) ?? 0
  }

  /** The record that persists a `compactTo`. */
  compactChange(revision: number): Change {
    const value = new Uint8Array(8)
    new DataView(value.buffer).setFloat64(0, revision)
    return putChange(historyKeyspace, empty, value)
  }

  /** The batch that starts a new history after a forced recovery, or undefined if the log already has it. */
  startAfter(forced: ForcedRecovery, lastEpoch: number, time: number): Batch | undefined {
    const engine = this.#engine
    if (readAllHistories(engine, latest).some(({ epoch }) => epoch >= forced.epoch)) return undefined
    const parent = { revision: engine.appendedRevision, time: engine.appendedTime }
    const { epoch, revision: chosen = 0 } = forced
    const revision = chosen > parent.revision ? chosen : parent.revision + historyRevisionStep
    const start = { revision, time, cause: 'recovery', epoch, parent } as const
    // A leader of a release without histories has served since the recovery.
    if (lastEpoch > epoch) return { changes: [historyChange({ ...start, isLate: true })], revision, time }
    if (forced.keepsPositions) return { changes: [historyChange({ ...start, keepsPositions: true })], revision, time }
    return { changes: [historyChange(start), this.compactChange(revision)], revision, time }
  }

  /** The batch with which an old copy of a store goes on, as if it had been restored. */
  startAfterCopy(revision: number, time: number): Batch {
    const parent = { revision: this.#engine.appendedRevision, time: this.#engine.appendedTime }
    const start = { revision, time, cause: 'restore', epoch: 0, parent } as const
    return { changes: [historyChange(start), this.compactChange(revision)], revision, time }
  }

  /** Makes earlier revisions unreadable immediately. They are discarded once no pin needs them. */
  async compactTo(revision: number): Promise<void> {
    this.#compactedTo = Math.max(this.#compactedTo, revision)
    await this.dropExpired()
  }

  /** Drops all history that the retention settings no longer require. */
  async dropExpired(): Promise<void> {
    while (!this.#stopped && !this.tick()) await (this.#loading ?? this.#clock.turn())
  }

  stop(): void {
    this.#stopped = true
    this.#timer.cancel()
    this.#nextPiece?.cancel()
  }

  /** Starts to discard history in small pieces. A writer that calls it before those have ended does a whole `tick` itself. */
  trim(): void {
    if (this.#nextPiece === undefined) this.#trimPiece(() => this.#tick(this.#isPieceOver))
    else if (this.tick()) this.#trimPiece(() => true)
  }

  #trimPiece(step: () => boolean): void {
    this.#nextPiece?.cancel()
    this.#nextPiece = undefined
    this.#upkeep.begin()
    if (this.#attempt(step) || this.#stopped) return
    // The versions that are left would count as an excess again, so later pieces keep the oldest revision as it is.
    const rest = (): boolean => this.#retain(this.#engine.oldestRevision, this.#isPieceOver)
    this.#nextPiece = this.#upkeep.afterRest(() => this.#trimPiece(rest))
  }

  readonly #isPieceOver = (): boolean => this.#upkeep.workedMs >= pieceMs

  /** Discards a bounded amount of history, without blocking on the disk. Returns true if nothing more can be discarded now. */
  tick(): boolean {
    return this.#attempt(() => this.#tick())
  }

  /** Timers and writes call this method, and a corrupt log must not make them fail. `Store.health` reports the corruption. */
  #attempt(step: () => boolean): boolean {
    if (this.#loading !== undefined) return false
    const isDone = retryCold(() => unlessCorrupt(() => (this.#stopped && Loads.isRepeat) || step()) ?? true)
    if (typeof isDone === 'boolean') return isDone
    // A failed load is repeated by the next tick, and reported by the reads that need the same data.
    const ended = (): void => {
      this.#loading = undefined
    }
    this.#loading = isDone.then(ended, ended)
    return false
  }

  #tick(isOver?: () => boolean): boolean {
    const engine = this.#engine
    if (engine.capabilities.follows === true) this.reload()
    this.#revokePins()
    if (engine.versionsRetained === 0 && engine.oldestRevision === engine.publishedRevision) return true
    return this.#retain(this.#clampToPins(this.#oldestKept()), isOver)
  }

  #retain(revision: number, isOver?: () => boolean): boolean {
    for (let call = 0; call < callsPerTick; call++) {
      if (this.#engine.retain(revision, isOver)) return true
      if (isOver?.()) break
    }
    return false
  }

  /** Discards all unpinned history. */
  async dropUnpinned(): Promise<void> {
    await this.#dropTo(this.#clampToPins(this.#engine.publishedRevision))
  }

  async #dropTo(revision: number): Promise<void> {
    const step = (): boolean => this.#stopped || this.#engine.retain(revision)
    for (let isDone = retryCold(step); isDone !== true; isDone = retryCold(step)) await (isDone || this.#clock.turn())
  }

  get hasUnpinned(): boolean {
    return this.#clampToPins(this.#engine.publishedRevision) > this.#engine.oldestRevision
  }

  /** Drops the oldest share (0 to 1) of the history, as far as pins allow. Resolves to the number of revisions dropped. */
  async dropOldest(share: number): Promise<number> {
    const { oldestRevision, publishedRevision } = this.#engine
    const target = this.#clampToPins(oldestRevision + Math.ceil((publishedRevision - oldestRevision) * share))
    await this.#dropTo(target)
    return target - oldestRevision
  }

  /** The oldest revision to keep: `revision`, or the oldest pin if that is earlier. */
  #clampToPins(revision: number): number {
    let oldest = Math.min(revision, this.ranges.oldestUnpinned)
    for (const pin of this.#pins) oldest = Math.min(oldest, pin.revision)
    return Math.max(oldest, this.#engine.oldestRevision)
  }

  #oldestKept(): number {
    const engine = this.#engine
    const { historyMs, historyVersionsMax, historyRevisionsMax, historyBytesMax } = this.#config
    const { publishedRevision } = engine
    // The time of a corrupt batch is unknown. The other limits still bound the history.
    let oldest =
      historyMs === 0 ? publishedRevision : (unlessCorrupt(() => this.#lastBefore(this.#clock.now() - historyMs)) ?? 0)
    oldest = Math.max(oldest, this.oldestRevision, publishedRevision - historyRevisionsMax)
    if (engine.storedBytes > historyBytesMax && engine.placeAt(oldest).bytesAfter > historyBytesMax) {
      oldest = this.#newestWhere((revision) => engine.placeAt(revision).bytesAfter > historyBytesMax) + 1
    }
    const excess = engine.versionsRetained - historyVersionsMax
    if (excess > 0) {
      // Assume that versions are spread evenly over revisions. The next tick corrects any shortfall.
      const share = excess / engine.versionsRetained
      oldest += Math.ceil((publishedRevision - oldest) * share)
    }
    return Math.min(oldest, publishedRevision)
  }

  /** The revision that was current at `time`, or the oldest retained revision if `time` is earlier than that. */
  #lastBefore(time: number): number {
    const engine = this.#engine
    if (engine.publishedTime <= time) return engine.publishedRevision
    // Usually no revision is that old yet, so one probe avoids the search.
    const { oldestRevision } = this
    if (engine.timeAt(oldestRevision) > time) return oldestRevision
    return this.#newestWhere((revision) => engine.timeAt(revision) <= time)
  }

  /**
   * Finds the newest retained revision for which `holds` is true, or the oldest retained revision if there is none. If
   * `holds` is false for one revision, it must be false for all later ones.
   */
  #newestWhere(holds: (revision: number) => boolean): number {
    let from = this.oldestRevision
    let to = this.#engine.publishedRevision
    // Each probe reads and verifies part of the log. The answer is usually close to the oldest revision, so search
    // outwards from there before bisecting.
    for (let step = 1; from + step < to; step *= 8) {
      if (holds(from + step)) from += step
      else to = from + step - 1
    }
    while (from < to) {
      const middle = Math.ceil((from + to) / 2)
      if (holds(middle)) from = middle
      else to = middle - 1
    }
    return from
  }

  /** Revokes pins that exceed `pinMsMax` or `pinBytesMax`. Their holders fail on the next read. */
  #revokePins(): void {
    const { pinMsMax, pinBytesMax } = this.#config
    if (pinMsMax === 0 && pinBytesMax === 0) return
    for (const pin of this.#pins) {
      const heldMs = this.#clock.monotonic() - pin.startedMs
      const isOld = pinMsMax > 0 && heldMs > pinMsMax
      if (!isOld && (pinBytesMax === 0 || this.#engine.placeAt(pin.revision).bytesAfter <= pinBytesMax)) continue
      const limit = isOld ? `pinMsMax ${pinMsMax}` : `pinBytesMax ${pinBytesMax}`
      pin.failure = storeErrors.pin_broken({
        holder: `${pin.holder} ${pin.name}`.trim(),
        revision: pin.revision,
        limit,
      })
      pin.release()
    }
  }
}

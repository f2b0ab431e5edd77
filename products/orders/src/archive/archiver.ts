/**
 * Moves finished orders and executions to the archive. It runs on a shard's leader, concurrently with trading, and
 * copies events without decoding them.
 *
 * For each batch it (1) commits the sequence number at which the batch ends, (2) stores the batch in the archive and
 * verifies it, and (3) replaces the batch's events with short stubs, called receipts. After a crash or a failover, the
 * same batch is sent again and the archive deduplicates it.
 *
 * An archive that does not sync its writes is sent the events `holdMs` in advance, and step 2 only checks that it still
 * has them.
 *
 * Invariant: no event is replaced by a receipt before the archive has it durably.
 */

import { hasCode, messageOf, OrbitError, second } from '@orbitkv/base'
import { shareOfBacklog, UpkeepJob } from '@orbitkv/runtime'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { asUnreadable, ordersErrors } from '../errors.ts'
import type { Span } from '../events/outbox.ts'
import { chunkEventsMax, firstEvent } from '../format/chunks.ts'
import type { Archive, ArchiveBatch } from './archive.ts'
import { Held } from './held.ts'
import { consumesBatches, hasOrders, lazyBatch, takesExecutionsAlone } from './stored-batch.ts'

/** The default limits are small because a user-supplied archive decodes its batches on the trading thread. */
const sizesMaxDefault = { round: 5000, batch: 5000 }
const roundInstrumentsMax = 1000
/** Each event is examined, so a step takes only this part of the bytes that a plain copy would. */
const stepShare = 1 / 4
const retryMsMax = 30 * second

/** One pass over the events that await archiving. It may take several rounds, each of which calls `send` once. */
interface Pass {
  /** Returns the range of an instrument's next batch, ending at or before `lastMax`, or undefined if there is none. */
  plan(instrument: Instrument, eventsMax: number, lastMax: number): Span | undefined | Promise<Span | undefined>
  /** Moves the end of the planned batch. Only a pass whose batches must each have a finished order has this. */
  extend?: ((instrument: Instrument, last: number) => void | Promise<void>) | undefined
  send(batches: readonly ArchiveBatch[]): Promise<void>
  complete(instrument: Instrument, span: Span): void | Promise<void>
}

export function asArchiveError(error: unknown): OrbitError {
  if (error instanceof OrbitError && error.code.startsWith('orders.')) return error
  return ordersErrors.archive_unavailable({ reason: messageOf(error) || String((error as OrbitError).code) }, error)
}

/** Blames the archive only for its own failures, so that a full or failing disk of the store is logged as that. */
export async function callArchive<Result>(call: () => Result | Promise<Result>): Promise<Result> {
  try {
    return await call()
  } catch (error) {
    throw asArchiveError(error)
  }
}

/** Whether the archive stored nothing of a round because it cannot hold this instrument's amounts. */
const refuses = (error: unknown, instrument: string): boolean =>
  hasCode(error, 'orders.archive_too_narrow') &&
  String((error as OrbitError).details.instruments)
    .split(', ')
    .includes(instrument)

export class Archiver {
  archivedCount = 0
  failureCount = 0
  /** The error of the last attempt, if it failed. */
  failure: OrbitError | undefined
  readonly #shard: Shard
  readonly #book: Book
  readonly #archive: Archive
  readonly #intervalMs: number
  readonly #held = new Held()
  readonly #upkeep: UpkeepJob
  /** The calls of `run` that have not ended. */
  #awaitedRuns = 0
  #dueAtMs: number
  #retryMs = 0
  #running: Promise<void> | undefined

  constructor(shard: Shard, book: Book, archive: Archive, intervalMs: number) {
    this.#shard = shard
    this.#book = book
    this.#archive = archive
    this.#intervalMs = intervalMs
    this.#dueAtMs = shard.clock.monotonic() + intervalMs
    // An attempt reaches full speed once it has taken a whole interval.
    const share = (): number =>
      shareOfBacklog(this.#awaitedRuns || (shard.clock.monotonic() - this.#dueAtMs) / Math.max(1, intervalMs))
    this.#upkeep = new UpkeepJob(shard.clock, { share, signal: shard.signal })
  }

  tick(): void {
    if (this.#running !== undefined || this.#shard.clock.monotonic() < this.#dueAtMs) return
    const isFailing = this.failure !== undefined
    // Log only the first failure of an outage. The metrics show whether it continues.
    this.#runNext().catch((error: unknown) => isFailing || this.#shard.reportError(error))
  }

  /**
   * Archives the orders that have finished so far. If the archive has a `holdMs`, they stay in the store for that long.
   */
  run(): Promise<void> {
    this.#awaitedRuns++
    this.#upkeep.wake()
    return this.#runNext()
      .catch((error: unknown) => Promise.reject(asArchiveError(error)))
      .finally(() => this.#awaitedRuns--)
  }

  async #runNext(): Promise<void> {
    while (this.#running !== undefined) await this.#running
    const attempt = this.#attempt()
    const done = (): void => {
      this.#running = undefined
    }
    this.#running = attempt.then(done, done)
    return attempt
  }

  async #attempt(): Promise<void> {
    const { clock } = this.#shard
    try {
      await this.#drain()
      this.failure = undefined
      this.#retryMs = 0
    } catch (error) {
      this.failure = asArchiveError(error)
      this.failureCount++
      this.#retryMs = Math.min(retryMsMax, this.#retryMs * 2 || this.#intervalMs)
      throw error
    } finally {
      this.#dueAtMs = clock.monotonic() + (this.#retryMs || this.#intervalMs)
    }
  }

  async #drain(): Promise<void> {
    const { outbox } = this.#book
    const { clock, signal } = this.#shard
    const archive = this.#archive
    for (const instrument of outbox.waiting()) await this.#retire(instrument)
    // Orders that finish meanwhile wait for the next run, so that batches stay large and every instrument gets its
    // turn.
    const needsOrders = !takesExecutionsAlone(archive)
    const waiting = outbox.waiting().filter(({ counters }) => counters.finished > 0 || !needsOrders)
    const targets = new Map(waiting.map((instrument) => [instrument, instrument.counters.sequence]))
    if (targets.size === 0) return
    const holdMs = (await callArchive(() => archive.holdMs?.(signal))) ?? 0
    const failures: Error[] = []
    if (holdMs === 0) {
      this.#held.clear()
      const storing = this.#retiring((batches) => archive.store(batches, signal))
      if (needsOrders) storing.extend = (instrument, last) => this.#extendPlan(instrument, last)
      await this.#walk(targets, storing, failures)
    } else {
      // The batches that are sent ahead are not recorded, so extending one writes nothing.
      await this.#walk(targets, { ...this.#sendingAhead(), extend: needsOrders ? () => {} : undefined }, failures)
      const ripe = this.#held.sentBy(clock.monotonic() - holdMs)
      await this.#walk(
        ripe,
        this.#retiring((batches) => this.#assertStillThere(batches)),
        failures,
      )
    }
    if (failures.length > 0) throw failures[0]
  }

  #retiring(send: Pass['send']): Pass {
    const { outbox } = this.#book
    return {
      plan: (instrument, eventsMax, lastMax) =>
        loadAndRun(this.#shard, () => outbox.plan(instrument, eventsMax, lastMax)),
      send,
      complete: async (instrument, span) => {
        await loadAndRun(this.#shard, () => outbox.confirm(instrument, span))
        return this.#retire(instrument)
      },
    }
  }

  #extendPlan(instrument: Instrument, last: number): void | Promise<void> {
    return loadAndRun(this.#shard, () =>
      this.#book.write(() => {
        this.#book.touch(instrument).archiving = last
      }),
    )
  }

  #sendingAhead(): Pass {
    const { clock, signal } = this.#shard
    return {
      plan: (instrument, eventsMax, lastMax) => {
        const after = this.#held.sentUpTo(instrument)
        if (after >= lastMax) return undefined
        const end = (): number => this.#book.outbox.endOfBatch(instrument, after, eventsMax, lastMax)
        return loadAndRun(this.#shard, () => ({ after, last: end() }))
      },
      send: (batches) => this.#archive.store(batches, signal),
      complete: (instrument, { last }) => this.#held.add(instrument, last, clock.monotonic()),
    }
  }

  async #assertStillThere(batches: readonly ArchiveBatch[]): Promise<void> {
    if (await this.#archive.contains?.(batches, this.#shard.signal)) return
    this.#held.clear()
    throw ordersErrors.archive_unavailable({ reason: 'it lacks rows that it had accepted; they will be sent again' })
  }

  /**
   * Runs a pass over each instrument, up to its target sequence number. An instrument that is unreadable, or that the
   * archive refuses, is added to `failures` and does not delay the others.
   */
  async #walk(targets: Map<Instrument, number>, pass: Pass, failures: Error[]): Promise<void> {
    while (targets.size > 0) {
      const { round, batches } = await this.#readRound(targets, pass, failures)
      if (round.size === 0) continue
      // Commit first, so that the archive gets no event that a failover could undo.
      await this.#shard.commit()
      try {
        if (batches.length > 0) await callArchive(() => pass.send(batches))
      } catch (error) {
        const refused = [...round.keys()].filter(({ name }) => refuses(error, name))
        if (refused.length === 0) throw error
        failures.push(error as Error)
        for (const instrument of refused) targets.delete(instrument)
        continue
      }
      for (const [instrument, span] of round) {
        await pass.complete(instrument, span)
        if (span.last >= targets.get(instrument)!) targets.delete(instrument)
      }
      await this.#shard.commit()
    }
  }

  /** Plans and reads the batches for one call of `send`. Removes the targets that have no further batch. */
  async #readRound(
    targets: Map<Instrument, number>,
    pass: Pass,
    failures: Error[],
  ): Promise<{ round: Map<Instrument, Span>; batches: ArchiveBatch[] }> {
    const sizesMax = this.#archive.sizesMax ?? sizesMaxDefault
    const isTransferable = consumesBatches(this.#archive)
    const restoredAt = this.#book.histories.at(-1)?.time
    const round = new Map<Instrument, Span>()
    const batches: ArchiveBatch[] = []
    let room = sizesMax.round
    for (const [instrument, target] of targets) {
      if (room < chunkEventsMax || round.size === roundInstrumentsMax) break
      try {
        const batch = await this.#readBatch(instrument, pass, Math.min(room, sizesMax.batch), target)
        if (batch === undefined) {
          targets.delete(instrument)
          continue
        }
        const { after, last, chunks } = batch
        if (chunks.length > 0)
          batches.push(lazyBatch({ instrument: instrument.name, id: last, chunks, isTransferable, restoredAt }))
        round.set(instrument, { after, last })
        room -= Math.min(instrument.counters.finished + instrument.counters.executions, last - after)
      } catch (error) {
        failures.push(asUnreadable(instrument.name, error))
        targets.delete(instrument)
      }
    }
    return { round, batches }
  }

  /**
   * Plans an instrument's next batch, and reads its executions and order-finishing events as chunks, of which there may
   * be none. If the pass needs a finished order in each batch, a batch of executions grows until it has one.
   */
  async #readBatch(
    instrument: Instrument,
    pass: Pass,
    eventsMax: number,
    target: number,
  ): Promise<(Span & { chunks: Uint8Array<ArrayBuffer>[] }) | undefined> {
    const span = await pass.plan(instrument, eventsMax, target)
    if (span === undefined) return undefined
    const chunks: Uint8Array<ArrayBuffer>[] = []
    let last = span.after
    const readUpTo = async (end: number): Promise<Uint8Array> => {
      const { chunk, next } = await this.#step((bytes) => this.#book.outbox.read(instrument, last, end, bytes))
      if (chunk.length > firstEvent) chunks.push(chunk)
      last = next
      return chunk
    }
    while (last < span.last) await readUpTo(span.last)
    if (pass.extend === undefined || chunks.length === 0 || chunks.some(hasOrders)) return { ...span, chunks }
    while (last < target) {
      if (!hasOrders(await readUpTo(target))) continue
      await pass.extend(instrument, last)
      return { after: span.after, last, chunks }
    }
    return undefined
  }

  async #retire(instrument: Instrument): Promise<void> {
    const { outbox } = this.#book
    while (outbox.isRetiring(instrument)) {
      await this.#step((bytes) => {
        this.archivedCount += outbox.retire(instrument, bytes)
      })
    }
  }

  async #step<Result>(run: (bytes: number) => Result): Promise<Result> {
    const { pieceBytes } = this.#upkeep
    this.#upkeep.begin()
    const result = await loadAndRun(this.#shard, () => run(stepShare * pieceBytes))
    await this.#upkeep.rest(pieceBytes)
    return result
  }
}

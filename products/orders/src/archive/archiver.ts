/**
 * Moves finished orders to the archive, on a shard's leader and beside trading.
 *
 * 1. Commit where a batch ends. 2. Store and verify the batch. 3. Replace its orders with receipts.
 * After a crash or a failover the committed batch is sent again unchanged, which the archive absorbs.
 */

import { messageOf, OrbitError, second } from '@orbitkv/base'
import type { Shard } from '@orbitkv/shard'
import type { Book } from '../book.ts'
import { chunkEventsMax } from '../chunks.ts'
import { asUnreadable, ordersErrors } from '../errors.ts'
import type { Span } from '../finished.ts'
import type { Instrument } from '../instruments.ts'
import type { Order } from '../types.ts'
import type { Archive, ArchiveBatch } from './archive.ts'

/** With these, a ClickHouse query that names every order of a round stays below its 256 KiB limit. */
const roundOrdersMax = 5000
const roundInstrumentsMax = 100
const ordersPerTurn = 500
const retryMsMax = 30 * second

export function asArchiveError(error: unknown): OrbitError {
  if (error instanceof OrbitError && error.code.startsWith('orders.')) return error
  return ordersErrors.archive_unavailable({ reason: messageOf(error) || String((error as OrbitError).code) }, error)
}

export class Archiver {
  archivedCount = 0
  failureCount = 0
  /** Of the last attempt. */
  failure: OrbitError | undefined
  readonly #shard: Shard
  readonly #book: Book
  readonly #archive: Archive
  readonly #intervalMs: number
  #dueAtMs: number
  #retryMs = 0
  #running: Promise<void> | undefined

  constructor(shard: Shard, book: Book, archive: Archive, intervalMs: number) {
    this.#shard = shard
    this.#book = book
    this.#archive = archive
    this.#intervalMs = intervalMs
    this.#dueAtMs = shard.clock.monotonic() + intervalMs
  }

  tick(): void {
    if (this.#running !== undefined || this.#shard.clock.monotonic() < this.#dueAtMs) return
    const isFailing = this.failure !== undefined
    // An outage is logged once; the metrics show that it lasts.
    this.run().catch((error: unknown) => isFailing || this.#shard.reportError(error))
  }

  /** Archives as many orders as are finished now. */
  async run(): Promise<void> {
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
      throw this.failure
    } finally {
      this.#dueAtMs = clock.monotonic() + (this.#retryMs || this.#intervalMs)
    }
  }

  async #drain(): Promise<void> {
    const { instruments, finished } = this.#book
    // Orders that finish meanwhile wait for the next run, so that batches stay large and every instrument gets its turn.
    const quotas = new Map<Instrument, number>()
    for (const instrument of instruments.stored()) {
      const backlog = instruments.get(instrument, 'finished')
      if (backlog > 0) quotas.set(instrument, backlog)
    }
    const failures: Error[] = []
    while (quotas.size > 0) {
      const planned = this.#write(() => this.#plan(quotas, failures))
      if (planned.size === 0) break
      await this.#shard.commit()
      const batches: ArchiveBatch[] = []
      for (const [instrument, span] of planned) batches.push(await this.#read(instrument, span))
      await this.#archive.store(batches, this.#shard.signal)
      this.#write(() => {
        for (const [instrument, span] of planned) finished.completeBatch(instrument, span)
      })
      await this.#shard.commit()
      for (const { count } of planned.values()) this.archivedCount += count
    }
    if (failures.length > 0) throw failures[0]
  }

  /** Chooses the batches of a round: unfinished ones as they were, and new ones. An unreadable one holds up no other. */
  #plan(quotas: Map<Instrument, number>, failures: Error[]): Map<Instrument, Span> {
    const planned = new Map<Instrument, Span>()
    let room = roundOrdersMax
    for (const [instrument, quota] of quotas) {
      if (room < chunkEventsMax || planned.size === roundInstrumentsMax) break
      try {
        const span = this.#book.finished.planBatch(instrument, room)
        planned.set(instrument, span)
        room -= span.count
        if (span.count >= quota) quotas.delete(instrument)
        else quotas.set(instrument, quota - span.count)
      } catch (error) {
        failures.push(asUnreadable(instrument.name, error))
        quotas.delete(instrument)
      }
    }
    return planned
  }

  async #read(instrument: Instrument, { after, last }: Span): Promise<ArchiveBatch> {
    const orders: Order[] = []
    while (after < last) {
      await this.#shard.clock.turn()
      this.#shard.signal.throwIfAborted()
      after = this.#book.finished.read(instrument, after, last, ordersPerTurn, orders)
    }
    return { instrument: instrument.name, id: last, orders }
  }

  #write<Result>(change: () => Result): Result {
    this.#shard.signal.throwIfAborted()
    this.#book.owner.beginTurn()
    return this.#book.write(change)
  }
}

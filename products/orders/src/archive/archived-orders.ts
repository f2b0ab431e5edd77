/**
 * Fetches the orders of receipts from the archive, and decides whether one that is missing is an error.
 *
 * Invariant: a history leaves an order out only if a retention rule can have removed it. A rule need not be recorded,
 * since released programs rely on that. An unrecorded rule is assumed to delete the oldest orders first.
 */

import { Loads } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import type { Book } from '../book.ts'
import { ordersErrors } from '../errors.ts'
import type { Archived } from '../kept.ts'
import type { Order } from '../types.ts'
import type { Archive } from './archive.ts'
import { asArchiveError } from './archiver.ts'

interface Settings {
  readonly archive: Archive | undefined
  readonly archiveKeptMs: number | undefined
  readonly archiveMergeIntervalMs: number | undefined
}

/** Runs a step on the book, once that is up to date. */
type Read = <Result>(step: (book: Book) => Result) => Result | Promise<Result>

export class ArchivedOrders {
  readonly #shard: Shard
  readonly #settings: Settings
  readonly #read: Read
  /** The look-ups of each instrument's oldest order that are in progress. The missing orders of a page share one. */
  readonly #oldest = new Map<string, Promise<Order | undefined>>()
  #hasWarned = false

  constructor(shard: Shard, settings: Settings, read: Read) {
    this.#shard = shard
    this.#settings = settings
    this.#read = read
  }

  /** Resolves to undefined if the archive no longer has the order. */
  async find(instrument: string, receipt: Archived): Promise<Order | undefined> {
    const { batch, id, time, side, state, user, clientOrderId } = receipt
    const { archive } = this.#settings
    if (archive === undefined) throw ordersErrors.archive_unavailable({ reason: 'none is configured' })
    Loads.forbidRestart()
    let order: Order | undefined
    try {
      order = await archive.find({ instrument, batch, id }, this.#shard.signal, { side, state }, time)
    } catch (error) {
      throw asArchiveError(error)
    }
    if (!order) return undefined
    if (order.user === user && order.clientOrderId === clientOrderId) return order
    throw ordersErrors.archive_mismatch({ instrument, id })
  }

  /** Resolves to undefined if a retention rule may have removed the order. Throws `orders.archive_missing`. */
  async findListed(instrument: string, receipt: Archived): Promise<Order | undefined> {
    const order = await this.find(instrument, receipt)
    if (order !== undefined) return order
    const missing = (): Error => ordersErrors.archive_missing({ instrument, id: receipt.id })
    if (await this.#isExpected(instrument, receipt)) throw missing()
    if (this.#settings.archiveKeptMs === undefined && receipt.time !== undefined && !this.#hasWarned) {
      this.#hasWarned = true
      // A program may treat whatever reaches its `onError` as fatal.
      process.emitWarning(missing())
    }
    return undefined
  }

  /** A receipt without a time counts as older than any other. */
  async #isExpected(instrument: string, { id, time = 0 }: Archived): Promise<boolean> {
    const { archiveKeptMs, archiveMergeIntervalMs } = this.#settings
    if (archiveKeptMs !== undefined) return time > this.#shard.clock.now() - archiveKeptMs
    // Merged files are not as old as their rows, so nothing follows from which of them are left.
    if (archiveMergeIntervalMs !== undefined) return true
    // A restored store may have been given an archive that never had its orders.
    const histories = await this.#read((book) => book.histories)
    if (histories.some((history) => history.cause === 'restore' && time <= history.time)) return true
    if (time === 0) return false
    if (!this.#oldest.has(instrument))
      this.#oldest.set(
        instrument,
        this.#findOldest(instrument).finally(() => this.#oldest.delete(instrument)),
      )
    // A rule may go by the time of the placement, so the oldest order must also have been placed first.
    const oldest = await this.#oldest.get(instrument)
    return oldest !== undefined && oldest.id < id
  }

  async #findOldest(name: string): Promise<Order | undefined> {
    const receipt = await this.#read(({ instruments, kept }) => kept.oldestArchived(instruments.loaded(name)))
    return receipt && this.find(name, receipt)
  }
}

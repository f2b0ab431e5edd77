/**
 * Fetches the orders of receipts from the archive, and decides whether one that is missing is an error.
 *
 * Invariant: a history leaves an order out only if a retention rule can have removed it. A rule need not be recorded,
 * since released programs rely on that. An unrecorded rule may delete any row, but deletes files by their age.
 */

import { day } from '@orbitkv/base'
import { type HistoryStart, Loads } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import type { Book } from '../book/book.ts'
import { ordersErrors } from '../errors.ts'
import type { Archived } from '../events/kept.ts'
import type { Order } from '../types.ts'
import type { Archive } from './archive.ts'
import { asArchiveError } from './archiver.ts'

/** A bucket's lifecycle rule takes days to delete the files that are due, and does so in any order. */
const lifecycleLagMs = 7 * day
const lifecycleAgeMsMin = day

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
  readonly #foreign = new Map<string, Promise<boolean>>()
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
  async #isExpected(instrument: string, { time = 0 }: Archived): Promise<boolean> {
    const { archive, archiveKeptMs, archiveMergeIntervalMs } = this.#settings
    const ageMs = this.#shard.clock.now() - time
    if (archiveKeptMs !== undefined) return ageMs < archiveKeptMs
    // Merged files are not as old as their rows, so nothing follows from which of them are left.
    if (archiveMergeIntervalMs !== undefined) return true
    const histories = await this.#read((book) => book.histories)
    const restore = histories.findLast((history) => history.cause === 'restore' && time <= history.time)
    if (restore && (await shared(this.#foreign, instrument, () => this.#isForeign(instrument, restore)))) return true
    const hasFiles = archive?.mergeBatches !== undefined
    if (time === 0 || !hasFiles) return false
    const oldest = await shared(this.#oldest, instrument, () => this.#findOldest(instrument))
    return oldest !== undefined && (ageMs < lifecycleAgeMsMin || time - oldest.updatedAt > lifecycleLagMs)
  }

  /**
   * Whether a restored store seems to have been given an archive that never had its orders. Such an archive begins
   * exactly at the restore, whereas a retention rule has either not come that far, or has passed it.
   */
  async #isForeign(name: string, restore: HistoryStart): Promise<boolean> {
    const { before, since } = await this.#read(({ instruments, kept }) =>
      kept.archivedAround(instruments.loaded(name), restore),
    )
    if (before !== undefined && (await this.find(name, before)) !== undefined) return false
    return since === undefined || (await this.find(name, since)) !== undefined
  }

  async #findOldest(name: string): Promise<Order | undefined> {
    const receipt = await this.#read(({ instruments, kept }) => kept.oldestArchived(instruments.loaded(name)))
    return receipt && this.find(name, receipt)
  }
}

/** Joins the look-up of this instrument that is in progress, or starts one. */
function shared<Result>(
  running: Map<string, Promise<Result>>,
  instrument: string,
  start: () => Promise<Result>,
): Promise<Result> {
  const lookUp = running.get(instrument) ?? start().finally(() => running.delete(instrument))
  running.set(instrument, lookUp)
  return lookUp
}

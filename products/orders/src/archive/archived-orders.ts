/**
 * Fetches the orders of receipts from the archive, and decides whether one that is missing is an error.
 *
 * Invariant: a history leaves an order out only if it is older than `archiveKeptMs`.
 */

import { Loads } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { ordersErrors } from '../errors.ts'
import type { Archived } from '../events/kept.ts'
import type { Order } from '../types.ts'
import type { Archive } from './archive.ts'
import { asArchiveError } from './archiver.ts'

interface Settings {
  readonly archive: Archive | undefined
  readonly archiveKeptMs: number | undefined
}

export class ArchivedOrders {
  readonly #shard: Shard
  readonly #settings: Settings

  constructor(shard: Shard, settings: Settings) {
    this.#shard = shard
    this.#settings = settings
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
    // A receipt without a time counts as older than any other.
    const { archiveKeptMs = Number.POSITIVE_INFINITY } = this.#settings
    if (this.#shard.clock.now() - (receipt.time ?? 0) >= archiveKeptMs) return undefined
    throw ordersErrors.archive_missing({ instrument, id: receipt.id })
  }
}

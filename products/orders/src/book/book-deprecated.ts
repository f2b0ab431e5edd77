/**
 * The deprecated members of `Book`. They present the book as one table of rows with indexes, as storage format 1 kept
 * it in memory. They only read, and the order store itself uses none of them.
 *
 * A group of an index is identified by its first row. Rows and groups are valid until the book changes.
 */

import { assertText } from '../commands/checks.ts'
import { CommandDraft } from '../commands/draft.ts'
import { finishedOrderOf, type KeptEvent } from '../events/kept.ts'
import { sequenceOf } from '../format/chunks.ts'
import { expiryOf, idOf, stateOf, versionOf } from '../format/record.ts'
import { u48Max } from '../format/schema.ts'
import { storedFingerprint } from '../format/v1.ts'
import { hashText, userKey } from '../index/keys.ts'
import { link, recordOf } from '../open/rows.ts'
import type { ActiveQuery, Order, OrderRef, Side } from '../types.ts'
import type { Book } from './book.ts'
import type { Instrument } from './instruments.ts'
import { activeOrders, findRef, holdingsOf, orderAt } from './queries.ts'

/** A finished order: the full order or, once it is archived, the id of its archive batch. */
export type FinishedOrder = Pick<Order, 'id' | 'version' | 'state' | 'user' | 'clientOrderId'> & {
  /** A 16-bit hash of the terms that it was placed with. */
  readonly fingerprint: number
} & ({ readonly order: Order } | { readonly order?: undefined; readonly batch: number })

/** Groups of rows. `next` returns 0 after a group's last row. */
interface Groups {
  first(group: number): number
  next(row: number): number
  count(group: number): number
}

type Visit = (group: number) => boolean

export abstract class DeprecatedBook {
  readonly #book = this as unknown as Book
  readonly #draft = new CommandDraft()

  /** @deprecated Use `Orders.active`. */
  active(query: ActiveQuery): Order[] {
    return activeOrders(this.#book, query)
  }

  /**
   * The row of an open order, for `orderAt`, or a finished order.
   * @deprecated Use `Orders.get`.
   */
  find(instrument: Instrument, ref: OrderRef): number | FinishedOrder | undefined {
    const found = findRef(this.#book, instrument, ref)
    return typeof found === 'object' ? finishedOf(found, instrument) : found
  }

  /** @deprecated Use `Orders.get`. */
  findByClientId(instrument: Instrument, _hash: number, user: string, clientOrderId: string): ReturnType<Book['find']> {
    return this.find(instrument, { instrument: instrument.name, user, clientOrderId })
  }

  /** @deprecated `findByClientId` does not need it. */
  draftName(name: 'user' | 'clientOrderId', value: unknown): void {
    this.#draft[name].setString(value)
    assertText(this.#draft[name])
  }

  /** @deprecated `findByClientId` does not need it. */
  clientHash({ seed }: Instrument): number {
    const { user, clientOrderId } = this.#draft
    return hashText(userKey(seed, user.view, 0, user.length), clientOrderId.view, 0, clientOrderId.length) | 0
  }

  /** @deprecated Use `Orders.get`. */
  orderAt(row: number, instrument: Instrument): Order {
    return orderAt(instrument, row)
  }

  /** @deprecated Use `Order.instrument`. */
  instrumentOf(row: number): Instrument {
    const holds = ({ open }: Instrument): boolean =>
      row > 0 && recordOf(row) < open.rows.view.byteLength && open.byId(idOf(open.rows.view, recordOf(row))) === row
    return [...this.#book.instruments.stored()].find(holds)!
  }

  /** @deprecated Use `Orders.instruments` and `Orders.snapshot`. */
  get open(): { readonly size: number; has(row: number): boolean } {
    const size = [...this.#book.instruments.stored()].reduce((sum, { open }) => sum + open.size, 0)
    return { size, has: (row) => this.instrumentOf(row) !== undefined }
  }

  /** @deprecated Use `Orders.get`. */
  get finished(): { get(instrument: Instrument, id: number): FinishedOrder | undefined } {
    return {
      get: (instrument, id) => {
        const kept = this.#book.kept.byId(instrument, id)
        return kept && finishedOf(kept, instrument)
      },
    }
  }

  /** @deprecated Use `Orders.events`. */
  get pages(): { finishOf(instrument: Instrument, id: number): number } {
    return {
      finishOf: (instrument, id) => {
        const kept = this.#book.kept.byId(instrument, id)
        return kept === undefined ? 0 : sequenceOf(kept.view, kept.event)
      },
    }
  }

  /**
   * Visits the user's group of `byUser` in each instrument.
   * @deprecated Use `Orders.active`.
   */
  groupsOfUser(user: string, name: string | undefined, visit: (group: number) => void): void {
    for (const { rows } of holdingsOf(this.#book, name, user)) visit(rows()[0]!)
  }

  /** @deprecated Use `Orders.active`. */
  get byUser(): Groups {
    return this.#groups((row) => {
      const { open } = this.instrumentOf(row)
      return open.rowsOf(open.rows.words[row + link.account]!)
    })
  }

  /**
   * Visits the groups of `byLevel` on one side, best first, until `visit` returns false.
   * @deprecated Use `Orders.depth`.
   */
  levelsOf({ open: { levels } }: Instrument, side: Side, visit: Visit): void {
    levels.scan(side, undefined, (level) => visit(levels.first(level)))
  }

  /** @deprecated Use `Orders.depth` or `Orders.snapshot`. */
  get byLevel(): Groups & { sum(group: number): number } {
    const levelsAt = (row: number) => this.instrumentOf(row).open.levels
    return {
      first: (group) => group,
      next: (row) => this.instrumentOf(row).open.rows.words[row + link.levelNext]!,
      count: (group) => levelsAt(group).count(levelsAt(group).of(group)),
      sum: (group) => Number(levelsAt(group).total(levelsAt(group).of(group))),
    }
  }

  /** @deprecated Use `Orders.snapshot`. */
  get byExpiry(): Groups & { scan(fieldCount: 0, reverse: boolean, visit: Visit): void } {
    const timeOf = (row: number): number => expiryOf(this.instrumentOf(row).open.rows.view, recordOf(row))
    const byTime = (): Map<number, number[]> => {
      const rows: number[] = []
      for (const { open } of this.#book.instruments.stored()) open.scan(undefined, u48Max, (row) => rows.push(row) > 0)
      return Map.groupBy(rows, timeOf)
    }
    return {
      ...this.#groups((row) => byTime().get(timeOf(row))!),
      scan(_, reverse, visit) {
        const groups = [...byTime()].filter(([time]) => time !== 0).sort(([a], [b]) => (reverse ? b - a : a - b))
        groups.every(([, rows]) => visit(rows[0]!))
      },
    }
  }

  #groups(rowsWith: (row: number) => number[]): Groups {
    const next = (row: number, rows = rowsWith(row)): number => rows[rows.indexOf(row) + 1] ?? 0
    return { first: (group) => group, next: (row) => next(row), count: (group) => rowsWith(group).length }
  }
}

function finishedOf(kept: KeptEvent, { name, firstScales }: Instrument): FinishedOrder {
  const { view, order: at } = kept
  const order = finishedOrderOf(kept, name)
  const { id, user, clientOrderId } = order
  const fingerprint = storedFingerprint(view, at, firstScales)
  const receipt = { id, version: versionOf(view, at), state: stateOf(view, at), user, clientOrderId, fingerprint }
  return 'batch' in order ? { ...receipt, batch: order.batch } : { ...receipt, order }
}

/**
 * Decodes a few dozen commands ahead of execution, and prefetches the memory that they will use.
 *
 * In a large book, a command follows about fifteen pointers that miss the CPU cache, and would stall on each in turn.
 * This module follows those pointers for all the commands together, one level at a time, so that the misses overlap. It
 * only reads, so a wrong guess costs nothing but time.
 */

import type { SplitTable } from '@orbitkv/records'
import type { Instrument, Instruments } from '../book/instruments.ts'
import { isRejection } from '../errors.ts'
import { offsets } from '../format/record.ts'
import { hashText, userKey } from '../index/keys.ts'
import { hashOfPrice } from '../open/levels.ts'
import { hashOfId } from '../open/open-orders.ts'
import { prefetch } from '../open/prefetch.ts'
import { link, prefetchRow, recordOf } from '../open/rows.ts'
import { type CommandBatch, CommandDraft } from './draft.ts'

const commandsMax = 48

/** A decoded command, with the results of prefetching for it. */
export class Upcoming {
  readonly command = new CommandDraft()
  /** The error if the command could not be read. */
  rejection: Error | undefined = undefined
  /** Undefined if the instrument was not stored and loaded when the command was read. */
  instrument: Instrument | undefined = undefined
  /**
   * The index keys of the user and the client order id, which `bind` sets for a command without an order id. They start
   * as fractions so that V8 stores the fields as doubles.
   */
  userKey = 0.5
  clientKey = 0.5
  /** The hash of the order's id, or of a placement's price. */
  hash = 0
  /** The row of the order that the command changes or, for a placement, the user's entry in `Accounts`. */
  entry = 0
  /** The price level of a placement. */
  level = 0

  bind(instrument: Instrument): Instrument {
    const { id, user, clientOrderId } = this.command
    this.instrument = instrument
    if (id !== undefined) return instrument
    this.userKey = userKey(instrument.seed, user.view, 0, user.length)
    this.clientKey = hashText(this.userKey, clientOrderId.view, 0, clientOrderId.length)
    return instrument
  }
}

export class Lookahead {
  readonly upcoming: Upcoming[] = []
  readonly #instruments: Instruments

  constructor(instruments: Instruments) {
    this.#instruments = instruments
  }

  /** Fills `upcoming` with the next commands of a batch, and returns their number: 0 at its end. */
  fill(batch: CommandBatch): number {
    let count = 0
    while (count < commandsMax && this.#read(batch, count)) count++
    const { upcoming } = this
    for (let i = 0; i < count; i++) addSlots(upcoming[i]!)
    prefetch.load()
    for (let i = 0; i < count; i++) addEntry(upcoming[i]!)
    prefetch.load()
    for (let i = 0; i < count; i++) addNeighbours(upcoming[i]!)
    prefetch.load()
    return count
  }

  #read(batch: CommandBatch, index: number): boolean {
    if (index === this.upcoming.length) this.upcoming.push(new Upcoming())
    const next = this.upcoming[index]!
    const { command } = next
    next.rejection = next.instrument = undefined
    command.clear()
    try {
      if (!batch.read(command)) return false
    } catch (error) {
      if (!isRejection(error)) throw error
      next.rejection = error
      return true
    }
    const instrument = this.#instruments.findLoaded(command.instrument)
    if (instrument !== undefined) next.bind(instrument)
    return true
  }
}

function addSlot(table: SplitTable, hash: number): void {
  const { slots, mask } = table.partOf(hash)
  prefetch.add(slots, (hash << 1) & mask)
}

/**
 * Returns the table's first entry with this hash, or 0. It does not compare keys, so the entry may be the wrong one.
 */
function guess(table: SplitTable, hash: number): number {
  const { slots, mask } = table.partOf(hash)
  let at = (hash << 1) & mask
  while (slots[at + 1] !== 0 && slots[at] !== hash) at = (at + 2) & mask
  return slots[at + 1]!
}

function addSlots(next: Upcoming): void {
  const { command, instrument } = next
  if (instrument === undefined) return
  const { open } = instrument
  if (command.id !== undefined) {
    next.hash = typeof command.id === 'number' ? hashOfId(command.id) : 0
    addSlot(open.idTable, next.hash)
    return
  }
  addSlot(open.clientIdTable, next.clientKey | 0)
  if (command.type !== 'place') return
  next.hash = command.price.scale <= open.priceScale ? hashOfPrice(command.price.unitsAt(open.priceScale) ?? 0) : 0
  addSlot(open.levels.table, next.hash)
  addSlot(open.accounts.table, next.userKey | 0)
  instrument.index.prefetchName(next.clientKey)
}

function addEntry(next: Upcoming): void {
  const { command, instrument } = next
  if (instrument === undefined) return
  const { open } = instrument
  if (command.type === 'place') {
    next.entry = guess(open.accounts.table, next.userKey | 0)
    next.level = guess(open.levels.table, next.hash)
    open.accounts.prefetch(next.entry)
    open.levels.prefetch(next.level)
    return
  }
  next.entry = command.id === undefined ? guess(open.clientIdTable, next.clientKey | 0) : guess(open.idTable, next.hash)
  prefetchRow(open.rows.words, next.entry)
}

function addNeighbours({ command, instrument, entry, level }: Upcoming): void {
  if (instrument === undefined) return
  const { open, index } = instrument
  const { words } = open.rows
  if (command.type === 'place') {
    const first = open.accounts.first(entry)
    prefetch.add(words, first + link.userPrevious)
    prefetch.add(words, (recordOf(first) + offsets.user) >>> 2)
    prefetch.add(words, open.levels.last(level))
  } else if (entry !== 0) {
    prefetch.add(words, words[entry + link.levelPrevious]!)
    prefetch.add(words, words[entry + link.levelNext]!)
    prefetch.add(words, words[entry + link.userPrevious]! + link.userNext)
    prefetch.add(words, words[entry + link.userNext]! + link.userPrevious)
    addSlot(open.clientIdTable, words[entry + link.clientHash]!)
    index.names.prefetch(words[entry + link.clientHash]!)
    open.accounts.prefetch(words[entry + link.account]!)
    open.levels.prefetch(open.levels.of(entry))
  }
}

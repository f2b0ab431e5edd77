/** The instruments of a shard: their stored records and settings, joined with the configured rules. */

import { copyValue, type HistoryStart } from '@orbitkv/engine'
import { formatUnits, type TableMemory, type WriteBatch } from '@orbitkv/records'
import { realRandomUint32 } from '@orbitkv/runtime'
import type { KeyspaceDescription, Owner, ShardOwner } from '@orbitkv/store'
import { assertInstrumentName, type InstrumentRules, problemOf, Rules, scalesOf } from '../commands/rules.ts'
import { asUnreadable, ordersErrors } from '../errors.ts'
import type { Scales } from '../format/record.ts'
import {
  formatVersion,
  getU48,
  jsonOf,
  type Key,
  keyOf,
  keyspaces,
  mix,
  putValue,
  reportsFormatVersion,
  type Stored,
  setU48,
  slotOfInstrument,
  viewOfBytes,
} from '../format/schema.ts'
import { KeptIndex } from '../index/kept-index.ts'
import { OpenOrders } from '../open/open-orders.ts'
import { Rows } from '../open/rows.ts'
import type { InstrumentInfo } from '../types.ts'
import { firstSequenceIn } from './numbering.ts'
import { purgedKey, retiredKey, retiredKinds } from './retired.ts'

/** The limit on the instruments in a shard's memory, and on the numbers of one slot. */
const instrumentsMax = 65_535
/** An evicted instrument is read for one call, and then left to the garbage collector. */
const collectedMemory: TableMemory = { take: (length) => new Int32Array(length), release() {} }
/**
 * The placeholder number of an instrument that is not stored yet. Its upper half is not a valid slot, so it matches no
 * key.
 */
const unstored = 0xffff_0000
/** A record that stands for no instrument, and gives the format version of the whole shard. */
const marker = { number: 0xffff_ffff, name: 'this store', version: 4 }

/** The offsets of the counters in the record. A record of version 1 ends after the seed. */
const counterOffsets = {
  /** The sequence number of the newest event. */
  sequence: 42,
  /** The history has been deleted up to this sequence number. */
  trimmed: 48,
  open: 54,
  /** The number of finished orders that are not archived yet. */
  finished: 60,
  /**
   * Executions and order-finishing events up to this sequence number are archived, and have been replaced by stubs
   * (receipts).
   */
  archived: 66,
  /** The last event of the batch that is being archived, or 0. */
  archiving: 72,
  /** The checkpoint includes all events up to this one. */
  checkpointed: 78,
  /** The number of executions that are not archived yet. */
  executions: 88,
  /** The archive has confirmed that it holds the finished orders and executions up to this sequence number. */
  confirmed: 94,
  /** The number of parts in the checkpoint. It is 0 if there is no checkpoint, or one in format version 1. */
  checkpointParts: 100,
  /**
   * Executions and order-finishing events up to this sequence number are archived or in the archive's queue (the
   * outbox). Later ones are only in the event history.
   */
  outboxed: 106,
} as const
const offsets = { number: 0, format: 4, priceScale: 6, quantityScale: 8, name: 10, seed: 84 }
const recordBytes = [0, 88, 112]
const counterFields = Object.entries(counterOffsets) as [keyof typeof counterOffsets, number][]

export type Counters = Record<keyof typeof counterOffsets | 'format', number>

/** The settings that were changed at run time. Stored as JSON. */
export interface Settings {
  /** Rules that replace the configured ones. */
  readonly rules?: InstrumentRules | undefined
  readonly halted?: true | undefined
  readonly retiredAt?: number | undefined
}

export class Instrument {
  readonly name: string
  /** The random seed for hashing users, client order ids and trade ids. Its value is not visible in any result. */
  readonly seed: number
  /** The numbers of decimals in the instrument's original rules. All its records in format version 1 use them. */
  readonly firstScales: Scales
  readonly open: OpenOrders
  readonly index: KeptIndex
  number = unstored
  counters = Object.fromEntries([['format', 1], ...counterFields.map(([name]) => [name, 0])]) as Counters
  settings: Settings = {}
  /** No new event gets a lower sequence number (numbering.ts). */
  sequenceMin = 0
  /** The first event gets a higher sequence number. See `Instruments.sequenceFloor`. */
  sequenceFloor = 0
  /**
   * The error for new orders and amendments while the rules are missing or invalid. Open orders can still be filled and
   * cancelled.
   */
  refusal: Error | undefined
  /**
   * While the current transaction is changing this instrument, `before` holds its previous counters and `pending` holds
   * the offsets of its new events.
   */
  before: Counters | undefined
  readonly pending: number[] = []
  readonly #configured: InstrumentRules | undefined
  #rules: Rules | undefined

  constructor(
    name: string,
    origin: Pick<Instrument, 'seed' | 'firstScales'>,
    configured: InstrumentRules | undefined,
    rows: Rows,
    indexMemory: TableMemory = rows.slabs,
  ) {
    this.name = name
    this.seed = origin.seed
    this.firstScales = origin.firstScales
    this.open = new OpenOrders(rows, origin.seed)
    this.index = new KeptIndex(origin.seed, indexMemory)
    this.#configured = configured
    this.open.widen(origin.firstScales.priceScale, origin.firstScales.quantityScale)
    this.adopt({})
  }

  get nextSequence(): number {
    return Math.max((this.counters.sequence || this.sequenceFloor) + 1, this.sequenceMin)
  }

  get isRetired(): boolean {
    return this.settings.retiredAt !== undefined
  }

  /** Whether some finished orders or executions have not been replaced by receipts yet. */
  get awaitsArchive(): boolean {
    const { finished, executions, confirmed, archived } = this.counters
    return finished + executions > 0 || confirmed > archived
  }

  /** The rules in force, as they were given. */
  get source(): InstrumentRules | undefined {
    return this.settings.rules ?? this.#configured
  }

  /**
   * The rules, compiled for the scales of the open orders. If the rules are missing or invalid (`refusal` is set), this
   * returns permissive ones that allow every amount at those scales.
   */
  get rules(): Rules {
    const { priceScale, quantityScale } = this.open
    if (this.#rules?.price.scale === priceScale && this.#rules.quantity.scale === quantityScale) return this.#rules
    const finest = {
      tick: formatUnits(1, priceScale),
      lot: formatUnits(1, quantityScale),
      priceMin: `-${'9'.repeat(39)}`,
    }
    this.#rules = new Rules(this.refusal === undefined ? this.source! : finest, this.open)
    return this.#rules
  }

  /** Applies settings that have been stored. */
  adopt(settings: Settings): void {
    this.settings = settings
    this.#rules = undefined
    const { name, source } = this
    this.refusal =
      source === undefined ? ordersErrors.unknown_instrument({ instrument: name }) : problemOf(name, source)
    if (this.refusal !== undefined) return
    const { priceScale, quantityScale } = scalesOf(source!)
    this.open.widen(priceScale, quantityScale)
  }

  /** Returns the keyspace that now holds the execution or order-finishing event with this sequence number. */
  keyspaceOf(sequence: number): number {
    const { archived, outboxed } = this.counters
    return sequence <= archived ? keyspaces.receipts : sequence <= outboxed ? keyspaces.outbox : keyspaces.events
  }

  describe(): InstrumentInfo {
    const { name, counters, settings, refusal } = this
    return {
      name,
      sequence: counters.sequence,
      openOrders: counters.open,
      archiveBacklog: counters.finished,
      ...(settings.halted && { halted: true }),
      ...(refusal !== undefined && this.source !== undefined && { problem: refusal.message }),
    }
  }

  /** Adds the instrument's record to a batch. */
  writeTo(batch: WriteBatch, keyspace = keyspaces.instruments, key: Key = [this.number]): void {
    const { name, counters } = this
    const at = batch.reserve(recordBytes[formatVersion]!)
    const { bytes, view } = batch
    view.setUint32(at + offsets.number, this.number, true)
    view.setUint16(at + offsets.format, counters.format, true)
    view.setUint16(at + offsets.priceScale, this.firstScales.priceScale, true)
    view.setUint16(at + offsets.quantityScale, this.firstScales.quantityScale, true)
    for (let i = 0; i < 32; i++) bytes[at + offsets.name + i] = i < name.length ? name.charCodeAt(i) : 0
    view.setUint32(at + offsets.seed, this.seed, true)
    for (const field of counterFields) setU48(view, at + field[1], counters[field[0]])
    putValue(batch, keyspace, key, bytes, at, at + recordBytes[Math.min(counters.format, formatVersion)]!)
  }
}

export class Instruments {
  /** The instruments whose orders could not be loaded, with the error. None of their orders is in memory. */
  readonly unloaded = new Map<Instrument, Error>()
  /**
   * The highest sequence number of any purged instrument. New instruments start above it, because one of them may have
   * the same name, under which the archive still has rows.
   */
  sequenceFloor = 0
  readonly #owner: ShardOwner
  readonly #rules: ReadonlyMap<string, InstrumentRules>
  readonly #history: HistoryStart | undefined
  readonly #rows = new Rows()
  readonly #byName = new Map<string, Instrument>()
  readonly #byNumber = new Map<number, Instrument>()
  /** Supersets of `busy()` and `withHistory()`. A change adds its instrument, and a search drops those that do not fit. */
  readonly #busy = new Set<Instrument>()
  readonly #withHistory = new Set<Instrument>()

  /** `history` is the store's current one, unless that is its first. */
  constructor(owner: ShardOwner, rules: ReadonlyMap<string, InstrumentRules>, history?: HistoryStart) {
    this.#owner = owner
    this.#rules = rules
    this.#history = history
    const floor = this.#get(keyspaces.retiredIndex, [retiredKinds.sequenceFloor])
    if (floor === undefined) return
    const isInherited = history !== undefined && floor.revision < history.revision
    this.sequenceFloor = isInherited ? firstSequenceIn(history, jsonOf(floor)) - 1 : jsonOf(floor)
  }

  /** The instruments that have had an order or a setting, and have not been evicted. */
  stored(): Iterable<Instrument> {
    return this.#byName.values()
  }

  /** The instruments that have open orders, or something to archive. */
  busy(): Instrument[] {
    return retain(this.#busy, (one) => one.counters.open > 0 || one.awaitsArchive)
  }

  /** The instruments in memory that have finished orders or executions which are not pruned. */
  withHistory(): Instrument[] {
    return retain(
      this.#withHistory,
      (one) => one.awaitsArchive || one.counters.archived > (one.index.manifest.pruned ?? 0),
    )
  }

  noteChange(instrument: Instrument): void {
    this.#busy.add(instrument)
    this.#withHistory.add(instrument)
  }

  /** Returns the instrument if it is stored. An evicted one is read from the store, and is valid only for this turn. */
  find(name: string): Instrument | undefined {
    return this.#byName.get(name) ?? this.#readEvicted(name)
  }

  /** Returns the instrument if it is stored and its orders are in memory. */
  findLoaded(name: string): Instrument | undefined {
    const instrument = this.#byName.get(name)
    return this.unloaded.size > 0 && this.unloaded.has(instrument!) ? undefined : instrument
  }

  /**
   * Returns the stored instrument, or a new unstored one that uses the configured rules. `coming` are rules that the
   * caller is about to set. Throws `orders.unknown_instrument` if a new instrument has neither.
   */
  named(name: string, coming?: InstrumentRules): Instrument {
    const stored = this.find(name)
    if (stored !== undefined) return stored
    const isPurged = this.#get(keyspaces.retired, purgedKey(name)) !== undefined
    const configured = isPurged ? this.#rules.get(name) : this.#rulesOf(name)
    const rules = coming ?? configured
    if (rules === undefined) throw ordersErrors.unknown_instrument({ instrument: name })
    const firstScales = problemOf(name, rules) ? { priceScale: 0, quantityScale: 0 } : scalesOf(rules)
    const instrument = new Instrument(name, { seed: realRandomUint32(), firstScales }, configured, this.#rows)
    instrument.sequenceMin = firstSequenceIn(this.#history, 0)
    instrument.sequenceFloor = this.sequenceFloor
    return instrument
  }

  /** Like `named`, but also throws `orders.unreadable` if the instrument's orders could not be loaded. */
  loaded(name: string, coming?: InstrumentRules): Instrument {
    const instrument = this.named(name, coming)
    if (this.unloaded.size > 0 && this.unloaded.has(instrument)) throw this.unloaded.get(instrument)
    return instrument
  }

  /** Throws `orders.unreadable` if any instrument could not be loaded. */
  assertAllLoaded(): void {
    for (const error of this.unloaded.values()) throw error
  }

  numbered(number: number): Instrument {
    return this.#byNumber.get(number)!
  }

  /** Gives an instrument its number, unless it has one. Returns whether it was new. */
  store(instrument: Instrument): boolean {
    if (instrument.number !== unstored) return false
    if (this.#byName.size >= instrumentsMax) throw ordersErrors.too_many_instruments({ max: instrumentsMax })
    instrument.number = this.#freeNumber(instrument.name)
    this.#remember(instrument)
    return true
  }

  /** Undoes `store`. */
  forget(instrument: Instrument): void {
    this.#byName.delete(instrument.name)
    this.#byNumber.delete(instrument.number)
    this.#busy.delete(instrument)
    this.#withHistory.delete(instrument)
    this.unloaded.delete(instrument)
  }

  /** Removes a retired instrument from memory. The object must not be used again. */
  evict(instrument: Instrument): void {
    this.forget(instrument)
    instrument.open.release()
    instrument.index.release()
  }

  /** Applies an instrument record that was loaded or replicated. */
  adopt(stored: Stored): void {
    const record = wholeRecord(stored)
    const number = record.readUInt32LE(offsets.number)
    if (number === marker.number && record.readUInt16LE(offsets.format) <= marker.version) return
    const instrument = this.#byNumber.get(number) ?? this.#create(record)
    readCounters(record, instrument)
    this.#remember(instrument)
    this.noteChange(instrument)
  }

  /** An evicted instrument keeps its number, and its settings under that number, until it is purged. */
  #freeNumber(name: string): number {
    const first = slotOfInstrument(name) * 0x1_0000
    // Instruments with one hash tag share a slot, so after the first number each searches from a place of its own.
    const start = Buffer.from(name).reduce(mix, 0) >>> 0
    for (let attempt = 0; attempt <= instrumentsMax; attempt++) {
      const number = first + (attempt === 0 ? 0 : (start + attempt) % instrumentsMax)
      if (!this.#byNumber.has(number) && this.#get(keyspaces.settings, [number]) === undefined) return number
    }
    throw ordersErrors.too_many_instruments({ max: instrumentsMax })
  }

  #readEvicted(name: string): Instrument | undefined {
    assertInstrumentName(name)
    try {
      const stored = this.#get(keyspaces.retired, retiredKey(name))
      if (stored === undefined) return undefined
      const record = wholeRecord(stored)
      const instrument = this.#create(record, collectedMemory)
      readCounters(record, instrument)
      const settings = this.#get(keyspaces.settings, [instrument.number])
      if (settings === undefined)
        throw ordersErrors.unreadable({ instrument: name, reason: 'its settings are missing' })
      instrument.adopt(jsonOf(settings))
      const manifest = this.#get(keyspaces.index, [instrument.number])
      if (manifest !== undefined) instrument.index.adopt(this.#owner, instrument.number, jsonOf(manifest))
      return instrument
    } catch (error) {
      throw asUnreadable(name, error)
    }
  }

  #get(keyspace: number, key: Key): ReturnType<ShardOwner['get']> {
    const bytes = keyOf(...key)
    return this.#owner.get(keyspace, bytes, 0, bytes.length)
  }

  #create(record: Buffer, indexMemory?: TableMemory): Instrument {
    const name = nameIn(record)
    const firstScales = {
      priceScale: record.readUInt16LE(offsets.priceScale),
      quantityScale: record.readUInt16LE(offsets.quantityScale),
    }
    const instrument = new Instrument(
      name,
      { seed: record.readUInt32LE(offsets.seed), firstScales },
      this.#rulesOf(name),
      this.#rows,
      indexMemory,
    )
    instrument.number = record.readUInt32LE(offsets.number)
    instrument.sequenceMin = firstSequenceIn(this.#history, 0)
    instrument.sequenceFloor = this.sequenceFloor
    return instrument
  }

  #remember(instrument: Instrument): void {
    this.#byName.set(instrument.name, instrument)
    this.#byNumber.set(instrument.number, instrument)
  }

  #rulesOf(name: string): InstrumentRules | undefined {
    return this.#rules.has(name) ? this.#rules.get(name) : this.#rules.get('*')
  }
}

/** Makes older readers refuse the store. They would reuse the numbers of retired instruments, and miss merged files. */
export function putFormatMarker(batch: WriteBatch): void {
  const record = Buffer.alloc(recordBytes[formatVersion]!)
  record.writeUInt32LE(marker.number, offsets.number)
  record.writeUInt16LE(marker.version, offsets.format)
  record.write(marker.name, offsets.name)
  putValue(batch, keyspaces.instruments, [marker.number], record)
}

function retain(instruments: Set<Instrument>, fits: (instrument: Instrument) => boolean): Instrument[] {
  for (const instrument of instruments) if (!fits(instrument)) instruments.delete(instrument)
  return [...instruments]
}

/** Format version 1 omits trailing zeros, so this pads a record to its full size. */
function wholeRecord({ bytes, valueStart, valueBytes }: Stored): Buffer {
  const record = Buffer.alloc(Math.max(valueBytes, recordBytes[formatVersion]!))
  record.set(bytes.subarray(valueStart, valueStart + valueBytes))
  return record
}

function readCounters(record: Buffer, { name, counters }: Instrument): void {
  const version = record.readUInt16LE(offsets.format)
  if (version > formatVersion && version !== reportsFormatVersion)
    throw ordersErrors.newer_format({ instrument: name, version })
  const view = viewOfBytes(record)
  counters.format = version
  for (const [field, offset] of counterFields) counters[field] = getU48(view, offset)
  if (version === 1) counters.outboxed = counters.sequence
}

/** Every key starts with the key of its instrument's record, unless that instrument has been evicted. */
export function describeKeyspace(keyspace: number, owner: Owner): KeyspaceDescription {
  return {
    kind: 'orders',
    nameOf(key) {
      const record = keyspace === keyspaces.retiredIndex ? undefined : owner.get(keyspaces.instruments, key, 0, 4)
      return [`orders:${record === undefined ? '(retired)' : nameIn(Buffer.from(copyValue(record)))}`, '']
    },
  }
}

function nameIn(record: Buffer): string {
  return record.toString('latin1', offsets.name, counterOffsets.sequence).replace(/\0+$/, '')
}

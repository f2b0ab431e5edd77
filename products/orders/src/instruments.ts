/** The instruments of a shard: their stored records and settings, joined with the configured rules. */

import { copyValue, type HistoryStart } from '@orbitkv/engine'
import { formatUnits, type WriteBatch } from '@orbitkv/records'
import { slotOf } from '@orbitkv/routing'
import { realRandomUint32 } from '@orbitkv/runtime'
import type { KeyspaceDescription, Owner } from '@orbitkv/store'
import { ordersErrors } from './errors.ts'
import { KeptIndex } from './index/kept-index.ts'
import { firstSequenceIn } from './numbering.ts'
import { OpenOrders } from './open/open-orders.ts'
import { Rows } from './open/rows.ts'
import type { Scales } from './record.ts'
import { assertInstrumentName, type InstrumentRules, problemOf, Rules, scalesOf } from './rules.ts'
import { formatVersion, getU48, keyspaces, putValue, type Stored, setU48, viewOfBytes } from './schema.ts'
import type { InstrumentInfo } from './types.ts'

const instrumentsMax = 65_535
/**
 * The placeholder number of an instrument that is not stored yet. Its upper half is not a valid slot, so it matches no
 * key.
 */
const unstored = 0xffff_0000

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
}

export function slotOfInstrument(name: string): number {
  const bytes = Buffer.from(name)
  return slotOf(bytes, 0, bytes.length)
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
  ) {
    this.name = name
    this.seed = origin.seed
    this.firstScales = origin.firstScales
    this.open = new OpenOrders(rows, origin.seed)
    this.index = new KeptIndex(origin.seed, rows.slabs)
    this.#configured = configured
    this.open.widen(origin.firstScales.priceScale, origin.firstScales.quantityScale)
    this.adopt({})
  }

  /** @deprecated Use `open.priceScale`. */
  get priceScale(): number {
    return this.open.priceScale
  }

  /** @deprecated Use `open.quantityScale`. */
  get quantityScale(): number {
    return this.open.quantityScale
  }

  get nextSequence(): number {
    return Math.max(this.counters.sequence + 1, this.sequenceMin)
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
  writeTo(batch: WriteBatch): void {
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
    putValue(batch, keyspaces.instruments, [this.number], bytes, at, at + recordBytes[counters.format]!)
  }
}

export class Instruments {
  /** The instruments whose orders could not be loaded, with the error. None of their orders is in memory. */
  readonly unloaded = new Map<Instrument, Error>()
  readonly #rules: ReadonlyMap<string, InstrumentRules>
  readonly #history: HistoryStart | undefined
  readonly #rows = new Rows()
  readonly #byName = new Map<string, Instrument>()
  readonly #byNumber = new Map<number, Instrument>()

  /** `history` is the store's current one, unless that is its first. */
  constructor(rules: ReadonlyMap<string, InstrumentRules>, history?: HistoryStart) {
    this.#rules = rules
    this.#history = history
  }

  /** The instruments that have had an order or a setting. */
  stored(): Iterable<Instrument> {
    return this.#byName.values()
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
    const stored = this.#byName.get(name)
    if (stored !== undefined) return stored
    assertInstrumentName(name)
    const configured = this.#rulesOf(name)
    const rules = coming ?? configured
    if (rules === undefined) throw ordersErrors.unknown_instrument({ instrument: name })
    const firstScales = problemOf(name, rules) ? { priceScale: 0, quantityScale: 0 } : scalesOf(rules)
    const instrument = new Instrument(name, { seed: realRandomUint32(), firstScales }, configured, this.#rows)
    instrument.sequenceMin = firstSequenceIn(this.#history, 0)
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

  /** @deprecated Use `instrument.counters`. */
  get({ counters }: Instrument, counter: keyof Counters): number {
    return counters[counter]
  }

  /** @deprecated Use `instrument.describe`. */
  describe(instrument: Instrument): InstrumentInfo {
    return instrument.describe()
  }

  /** Gives an instrument its number, unless it has one. Returns whether it was new. */
  store(instrument: Instrument): boolean {
    if (instrument.number !== unstored) return false
    if (this.#byName.size >= instrumentsMax) throw ordersErrors.too_many_instruments({ max: instrumentsMax })
    instrument.number = slotOfInstrument(instrument.name) * 0x1_0000
    while (this.#byNumber.has(instrument.number)) instrument.number++
    this.#remember(instrument)
    return true
  }

  /** Undoes `store`. */
  forget({ name, number }: Instrument): void {
    this.#byName.delete(name)
    this.#byNumber.delete(number)
  }

  /** Applies an instrument record that was loaded or replicated. */
  adopt({ bytes, valueStart, valueBytes }: Stored): void {
    // Format version 1 omits trailing zeros, so pad the record to its full size.
    const record = Buffer.alloc(Math.max(valueBytes, recordBytes[formatVersion]!))
    record.set(bytes.subarray(valueStart, valueStart + valueBytes))
    const instrument = this.#byNumber.get(record.readUInt32LE(offsets.number)) ?? this.#create(record)
    const version = record.readUInt16LE(offsets.format)
    if (version > formatVersion) throw ordersErrors.newer_format({ instrument: instrument.name, version })
    const view = viewOfBytes(record)
    instrument.counters.format = version
    for (const [name, offset] of counterFields) instrument.counters[name] = getU48(view, offset)
    if (version === 1) instrument.counters.outboxed = instrument.counters.sequence
  }

  #create(record: Buffer): Instrument {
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
    )
    instrument.number = record.readUInt32LE(offsets.number)
    instrument.sequenceMin = firstSequenceIn(this.#history, 0)
    this.#remember(instrument)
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

/** Every key starts with the key of its instrument's record. */
export function describeKeyspace(_keyspace: number, owner: Owner): KeyspaceDescription {
  return {
    kind: 'orders',
    nameOf(key) {
      const record = owner.get(keyspaces.instruments, key, 0, 4)
      return [`orders:${record === undefined ? '' : nameIn(Buffer.from(copyValue(record)))}`, '']
    },
  }
}

function nameIn(record: Buffer): string {
  return record.toString('latin1', offsets.name, counterOffsets.sequence).replace(/\0+$/, '')
}

/** The instruments of a shard: their stored records, joined with the configured rules. */

import { draft, formatUnits, RowTable } from '@orbitkv/records'
import { slotOf } from '@orbitkv/routing'
import { realRandomUint32 } from '@orbitkv/runtime'
import { ordersErrors } from './errors.ts'
import { assertInstrumentName, type InstrumentRules, Rules, scalesOf } from './rules.ts'
import { formatVersion, instrumentTable, keyspaces, type Scales } from './schema.ts'
import type { InstrumentInfo } from './types.ts'

const instrumentsMax = 65_535
/** The number of an instrument without orders. No slot is that high, so it matches no record. */
const unstored = 0xffff_ffff
const { fields } = instrumentTable

type Counter = 'sequence' | 'trimmed' | 'open' | 'finished' | 'archived' | 'archiving' | 'checkpointed'

export function slotOfInstrument(name: string): number {
  const bytes = Buffer.from(name)
  return slotOf(bytes, 0, bytes.length)
}

export class Instrument implements Scales {
  readonly name: string
  readonly priceScale: number
  readonly quantityScale: number
  readonly rules: Rules
  /** Why it takes no new orders or amendments. Its open orders can still be filled and cancelled. */
  readonly refusal: Error | undefined
  number = unstored
  row = 0
  /** Of its client hashes. No result depends on it. */
  seed = 0

  constructor(scales: Scales, configured: InstrumentRules | undefined) {
    this.name = scales.name
    this.priceScale = scales.priceScale
    this.quantityScale = scales.quantityScale
    try {
      if (configured === undefined) throw ordersErrors.unknown_instrument({ instrument: scales.name })
      this.rules = new Rules(configured, scales)
    } catch (error) {
      this.refusal = error as Error
      this.rules = new Rules({ tick: formatUnits(1, this.priceScale), lot: formatUnits(1, this.quantityScale) }, scales)
    }
  }
}

export class Instruments {
  readonly table = new RowTable(instrumentTable, keyspaces.instruments)
  /** Those whose orders could not be loaded. None of their orders is in memory. */
  readonly unloaded = new Map<Instrument, Error>()
  readonly #rules: ReadonlyMap<string, InstrumentRules>
  readonly #byName = new Map<string, Instrument>()
  readonly #byNumber = new Map<number, Instrument>()

  constructor(rules: ReadonlyMap<string, InstrumentRules>) {
    this.#rules = rules
  }

  /** Those that have had an order. */
  stored(): Iterable<Instrument> {
    return this.#byName.values()
  }

  /** Throws `orders.unknown_instrument` unless it is stored or has rules. */
  named(name: string): Instrument {
    const stored = this.#byName.get(name)
    if (stored !== undefined) return stored
    assertInstrumentName(name)
    const rules = this.#rulesOf(name)
    if (rules === undefined) throw ordersErrors.unknown_instrument({ instrument: name })
    return new Instrument({ name, ...scalesOf(rules) }, rules)
  }

  /** As `named`, for work on its orders. Also throws `orders.unreadable`. */
  loaded(name: string): Instrument {
    const instrument = this.named(name)
    if (this.unloaded.size > 0 && this.unloaded.has(instrument)) throw this.unloaded.get(instrument)
    return instrument
  }

  /** For work on the orders of all instruments. */
  assertAllLoaded(): void {
    for (const error of this.unloaded.values()) throw error
  }

  numbered(number: number): Instrument {
    return this.#byNumber.get(number)!
  }

  get({ row }: Instrument, counter: Counter): number {
    const { view, recordBytes } = this.table.rows
    return row === 0 ? 0 : fields[counter].read(view, row * recordBytes)
  }

  /** Within a transaction. */
  set({ row }: Instrument, counter: Counter, value: number): void {
    const { rows } = this.table
    rows.copy(row, draft)
    fields[counter].write(rows.view, draft, value)
    this.table.replace(row)
  }

  describe(instrument: Instrument): InstrumentInfo {
    return {
      name: instrument.name,
      sequence: this.get(instrument, 'sequence'),
      openOrders: this.get(instrument, 'open'),
      archiveBacklog: this.get(instrument, 'finished'),
    }
  }

  /** Gives an instrument its number and record, within the transaction of its first order. */
  store(instrument: Instrument): void {
    if (this.table.size >= instrumentsMax) throw ordersErrors.too_many_instruments({ max: instrumentsMax })
    instrument.number = slotOfInstrument(instrument.name) * 0x1_0000
    while (this.#byNumber.has(instrument.number)) instrument.number++
    instrument.seed = realRandomUint32() | 0
    const { rows } = this.table
    rows.clearDraft()
    fields.seed.write(rows.view, draft, instrument.seed >>> 0)
    fields.format.write(rows.view, draft, formatVersion)
    for (const name of ['number', 'name', 'priceScale', 'quantityScale'] as const) {
      fields[name].write(rows.view, draft, instrument[name])
    }
    instrument.row = this.table.insert()
    this.#remember(instrument)
  }

  /** Learns of a row that was loaded or replicated. */
  adopt(row: number): void {
    const { view, recordBytes } = this.table.rows
    const base = row * recordBytes
    const number = fields.number.read(view, base)
    if (this.#byNumber.has(number)) return
    const name = fields.name.read(view, base)
    const version = fields.format.read(view, base)
    if (version > formatVersion) throw ordersErrors.newer_format({ instrument: name, version })
    const priceScale = fields.priceScale.read(view, base)
    const quantityScale = fields.quantityScale.read(view, base)
    const instrument = new Instrument({ name, priceScale, quantityScale }, this.#rulesOf(name))
    this.#remember(Object.assign(instrument, { number, row, seed: fields.seed.read(view, base) | 0 }))
  }

  /** After a rollback. */
  forgetUnstored(): void {
    for (const { name, number, row } of this.#byName.values()) {
      if (this.table.has(row)) continue
      this.#byName.delete(name)
      this.#byNumber.delete(number)
    }
  }

  #remember(instrument: Instrument): void {
    this.#byName.set(instrument.name, instrument)
    this.#byNumber.set(instrument.number, instrument)
  }

  #rulesOf(name: string): InstrumentRules | undefined {
    return this.#rules.get(name) ?? this.#rules.get('*')
  }
}

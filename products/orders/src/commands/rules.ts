/** Trading rules: validated as data, then compiled to integer units for each instrument. */

import { nearest } from '@orbitkv/base'
import { formatUnits, scaleMax } from '@orbitkv/records'
import { ordersErrors } from '../errors.ts'
import type { Scales } from '../format/record.ts'
import { type Amount, amountMax, isMultiple, multiply } from './amounts.ts'
import { DecimalInput } from './draft.ts'

export interface InstrumentRules {
  readonly tick: string
  readonly lot: string
  /** The price band. Default: from one tick up. A negative minimum allows negative prices. */
  readonly priceMin?: string
  readonly priceMax?: string
  readonly quantityMin?: string
  readonly quantityMax?: string
  /** The minimum of price times quantity, ignoring the sign. */
  readonly notionalMin?: string
  readonly notionalMax?: string
  /** The limit on each user's open orders. */
  readonly openOrdersMax?: number
  /** The limit on each user's placements and amendments. Bursts of that size are allowed. */
  readonly ordersPerSecondMax?: number
  /**
   * The number of decimals that a price or quantity may have, such as a fill's price. Default: as many as `tick` and
   * `lot`.
   */
  readonly priceScale?: number
  readonly quantityScale?: number
}

/** Rules by instrument name. `*` applies to every other name. */
export type RuleSet = Readonly<Record<string, InstrumentRules>>

const decimalRules = ['tick', 'lot', 'priceMin', 'priceMax', 'quantityMin', 'quantityMax', 'notionalMin', 'notionalMax']
const countRules = ['openOrdersMax', 'ordersPerSecondMax', 'priceScale', 'quantityScale']
export const ruleNames: readonly string[] = [...decimalRules, ...countRules]

export const isInstrumentName = (name: unknown): boolean =>
  typeof name === 'string' && /^[!-~]{1,32}$/.test(name) && name !== '*'

export function assertInstrumentName(name: unknown): asserts name is string {
  if (isInstrumentName(name)) return
  throw ordersErrors.bad_request({ field: 'instrument', expected: '1 to 32 printable ASCII characters without spaces' })
}

type Spelling = (rule: string) => string

/**
 * Validates a rule set, and throws `orders.bad_config`. `spell` maps a rule's name to the user's spelling, for errors.
 */
export function parseRuleSet(ruleSet: RuleSet, spell?: Spelling): Map<string, InstrumentRules> {
  const entries = entriesOf(ruleSet)
  for (const [name, rules] of entries) checkRules(name, rules, spell)
  return new Map(entries)
}

/** Returns the rules by instrument name. Throws `orders.bad_config` if the set is empty. */
export function entriesOf(ruleSet: RuleSet): [name: string, rules: InstrumentRules][] {
  const entries = typeof ruleSet === 'object' && ruleSet !== null ? Object.entries(ruleSet) : []
  if (entries.length === 0) throw ordersErrors.bad_config({ problem: 'instruments must name at least one instrument' })
  return entries
}

/** Throws `orders.bad_config`. */
export function checkRules(name: string, rules: InstrumentRules, spell?: Spelling): void {
  const problem = problemOf(name, rules, spell)
  if (problem !== undefined) throw problem
}

/** Returns an `orders.bad_config` error if the rules are invalid. */
export function problemOf(name: string, rules: InstrumentRules, spell: Spelling = (rule) => rule): Error | undefined {
  try {
    if (name !== '*') assertInstrumentName(name)
    assertNotNested(name, rules)
    checkShape(rules, spell)
    new Rules(rules, scalesOf(rules), spell)
    return undefined
  } catch (error) {
    return ordersErrors.bad_config({ problem: `${JSON.stringify(name)}: ${(error as Error).message}` }, error)
  }
}

/** TOML reads `[instruments.BRK.B]` as a table `B` inside the rules of `BRK`. */
function assertNotNested(name: string, rules: unknown, isNested = false): void {
  const [key, inner] = Object.entries(rules ?? {}).find(([, value]) => isTable(value)) ?? []
  if (key !== undefined && !ruleNames.includes(key)) assertNotNested(`${name}.${key}`, inner, true)
  if (isNested) throw new Error(`a name with a dot needs quotes: [instruments.${JSON.stringify(name)}]`)
}

const isTable = (value: unknown): boolean => typeof value === 'object' && value !== null && !Array.isArray(value)

function decimalOf(text: unknown): DecimalInput {
  const decimal = new DecimalInput()
  decimal.setString(text)
  return decimal
}

function checkShape(rules: InstrumentRules, spell: Spelling): void {
  const refuse = (rule: string, expected: string): never => {
    throw ordersErrors.bad_request({ field: spell(rule), expected })
  }
  if (typeof rules !== 'object' || rules === null) refuse('rules', 'a table')
  const entries = Object.entries(rules).filter(([, value]) => value !== undefined)
  for (const [rule, value] of [...entries, ['tick', rules.tick], ['lot', rules.lot]]) {
    if (decimalRules.includes(rule)) {
      const { digits, scale } = decimalOf(value)
      if (scale < 0) refuse(rule, 'a decimal in quotes, such as "0.01"')
      if (digits < 0 && !rule.startsWith('price')) refuse(rule, 'without a sign')
    } else if (!countRules.includes(rule)) {
      const similar = nearest(rule, ruleNames)
      refuse(rule, similar ? `spelled ${spell(similar)}` : `one of ${ruleNames.map(spell).join(', ')}`)
    } else if (!Number.isSafeInteger(value) || value < (rule.endsWith('Scale') ? 0 : 1))
      refuse(rule, 'a positive integer')
  }
  const { priceScale, quantityScale } = scalesOf(rules)
  if (priceScale > scaleMax) refuse('tick', `stored with at most ${scaleMax} decimals`)
  if (quantityScale > scaleMax) refuse('lot', `stored with at most ${scaleMax} decimals`)
}

export function scalesOf({ tick, lot, priceScale, quantityScale }: InstrumentRules): Scales {
  return { priceScale: priceScale ?? decimalOf(tick).scale, quantityScale: quantityScale ?? decimalOf(lot).scale }
}

interface Bounds {
  readonly step: Amount
  readonly min: Amount
  readonly max: Amount
}

/** Parses, checks and formats either the prices or the quantities of one instrument. */
class Measure {
  readonly what: 'price' | 'quantity'
  readonly scale: number
  readonly step: Amount
  readonly min: Amount
  readonly max: Amount

  constructor(what: Measure['what'], scale: number, bounds: Bounds) {
    this.what = what
    this.scale = scale
    this.step = bounds.step
    this.min = bounds.min
    this.max = bounds.max
  }

  /**
   * Converts a decimal to integer units. It accepts any value that can be stored, and leaves the step and limits to
   * `check`. By default, a negative value is accepted only if `min` is negative.
   */
  parse(input: DecimalInput, isSigned: boolean = this.min < 0): Amount {
    const units = this.units(input, isSigned)
    if (typeof units === 'number' || (units <= amountMax && units >= -amountMax)) return units
    throw ordersErrors.overflow({ what: `the ${this.what}`, max: this.format(amountMax) })
  }

  /**
   * Like `parse`, for a value that resting orders bound. Their amounts may exceed `amountMax` once the scale has grown.
   */
  units(input: DecimalInput, isSigned: boolean = this.min < 0): Amount {
    if (input.scale < 0 || (input.digits < 0 && !isSigned)) {
      const expected = `${isSigned ? 'a' : 'an unsigned'} decimal string, such as "12.5"`
      throw ordersErrors.bad_request({ field: this.what, expected })
    }
    const units = input.unitsAt(this.scale)
    if (units === undefined || (units === 0 && this.what === 'quantity'))
      throw this.#offStep(formatUnits(input.digits, input.scale))
    return units
  }

  checkStep(units: Amount): void {
    if (!isMultiple(units, this.step)) throw this.#offStep(this.format(units))
  }

  check(units: Amount): void {
    this.checkStep(units)
    if (units >= this.min && units <= this.max) return
    const [relation, limit] = units < this.min ? ['below', this.min] : ['above', this.max]
    const error = this.what === 'price' ? ordersErrors.price_band : ordersErrors.quantity_limit
    throw error({ value: this.format(units), relation, limit: this.format(limit) })
  }

  format(units: Amount): string {
    return formatUnits(units, this.scale)
  }

  #offStep(value: string): Error {
    const error = this.what === 'price' ? ordersErrors.off_tick : ordersErrors.off_lot
    return error({ value, step: this.format(this.step) })
  }
}

const unlimited = Number.POSITIVE_INFINITY

export class Rules {
  readonly price: Measure
  readonly quantity: Measure
  readonly openOrdersMax: number
  readonly ordersPerSecondMax: number
  readonly #source: InstrumentRules
  /** The notional limits, at the sum of the price scale and the quantity scale. */
  readonly #notionalMin: Amount
  readonly #notionalMax: Amount

  /** Throws `orders.bad_request` for rules that contradict each other or the scales. */
  constructor(rules: InstrumentRules, { priceScale, quantityScale }: Scales, spell: Spelling = (rule) => rule) {
    const invalid = (rule: string, expected: string): Error =>
      ordersErrors.bad_request({ field: spell(rule), expected })
    const unitsOf = (rule: keyof InstrumentRules, scale: number, absent: Amount): Amount => {
      const units = rules[rule] === undefined ? absent : decimalOf(rules[rule]).unitsAt(scale)
      if (units === undefined) throw invalid(rule, `written with at most ${scale} decimals`)
      return units
    }
    const measure = (what: Measure['what'], scale: number, stepRule: 'tick' | 'lot'): Measure => {
      const step = unitsOf(stepRule, scale, 1)
      const bounds = { step, min: unitsOf(`${what}Min`, scale, step), max: unitsOf(`${what}Max`, scale, unlimited) }
      if (step === 0) throw invalid(stepRule, 'above 0')
      if (bounds.max < bounds.min) throw invalid(`${what}Max`, `at least ${formatUnits(bounds.min, scale)}`)
      return new Measure(what, scale, bounds)
    }
    this.#source = rules
    this.price = measure('price', priceScale, 'tick')
    this.quantity = measure('quantity', quantityScale, 'lot')
    this.#notionalMin = unitsOf('notionalMin', priceScale + quantityScale, 0)
    this.#notionalMax = unitsOf('notionalMax', priceScale + quantityScale, unlimited)
    if (this.#notionalMax < this.#notionalMin) throw invalid('notionalMax', `at least ${rules.notionalMin}`)
    this.openOrdersMax = rules.openOrdersMax ?? unlimited
    this.ordersPerSecondMax = rules.ordersPerSecondMax ?? unlimited
  }

  /** Checks the terms of a new or amended order. */
  check(price: Amount, quantity: Amount): void {
    this.price.check(price)
    this.quantity.check(quantity)
    if (this.#notionalMin === 0 && this.#notionalMax === unlimited) return
    const notional = multiply(price < 0 ? -price : price, quantity)
    const { notionalMin, notionalMax } = this.#source
    if (notional < this.#notionalMin) throw ordersErrors.notional_limit({ relation: 'below', limit: notionalMin })
    if (notional > this.#notionalMax) throw ordersErrors.notional_limit({ relation: 'above', limit: notionalMax })
  }
}

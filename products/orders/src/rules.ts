/** Trading rules: validated as data, then compiled to integer units for each instrument. */

import { nearest } from '@orbitkv/base'
import { formatUnits, malformed, parseBigUnits, parseUnits, scaleMax, tooLarge, tooPrecise } from '@orbitkv/records'
import { ordersErrors } from './errors.ts'
import type { Scales } from './schema.ts'

export interface InstrumentRules {
  readonly tick: string
  readonly lot: string
  /** The price band. Default: from one tick up. */
  readonly priceMin?: string
  readonly priceMax?: string
  readonly quantityMin?: string
  readonly quantityMax?: string
  readonly notionalMin?: string
  readonly notionalMax?: string
  /** For each user. */
  readonly openOrdersMax?: number
  /** Placements and amendments of each user, with bursts of one second's worth. */
  readonly ordersPerSecondMax?: number
  /** Decimals that are stored; fixed by the instrument's first order. Default: those of tick and lot. */
  readonly priceScale?: number
  readonly quantityScale?: number
}

/** By instrument name. `*` applies to every other name. */
export type RuleSet = Readonly<Record<string, InstrumentRules>>

const decimalRules = ['tick', 'lot', 'priceMin', 'priceMax', 'quantityMin', 'quantityMax', 'notionalMin', 'notionalMax']
const countRules = ['openOrdersMax', 'ordersPerSecondMax', 'priceScale', 'quantityScale']
export const ruleNames: readonly string[] = [...decimalRules, ...countRules]

export function assertInstrumentName(name: unknown): asserts name is string {
  if (typeof name === 'string' && /^[!-~]{1,32}$/.test(name) && name !== '*') return
  throw ordersErrors.bad_request({ field: 'instrument', expected: '1 to 32 printable ASCII characters without spaces' })
}

/** Throws `orders.bad_config`. `spell` gives a rule's name as the user wrote it. */
export function parseRuleSet(ruleSet: RuleSet, spell = (rule: string): string => rule): Map<string, InstrumentRules> {
  const entries = typeof ruleSet === 'object' && ruleSet !== null ? Object.entries(ruleSet) : []
  if (entries.length === 0) throw ordersErrors.bad_config({ problem: 'instruments must name at least one instrument' })
  for (const [name, rules] of entries) {
    try {
      if (name !== '*') assertInstrumentName(name)
      checkShape(rules, spell)
      new Rules(rules, { name, ...scalesOf(rules) }, spell)
    } catch (error) {
      throw ordersErrors.bad_config({ problem: `${JSON.stringify(name)}: ${(error as Error).message}` }, error)
    }
  }
  return new Map(entries)
}

function checkShape(rules: InstrumentRules, spell: (rule: string) => string): void {
  const refuse = (rule: string, expected: string): never => {
    throw ordersErrors.bad_request({ field: spell(rule), expected })
  }
  if (typeof rules !== 'object' || rules === null) refuse('rules', 'a table')
  const entries = Object.entries(rules).filter(([, value]) => value !== undefined)
  for (const [rule, value] of [...entries, ['tick', rules.tick], ['lot', rules.lot]]) {
    if (decimalRules.includes(rule)) {
      if (parseUnits(value, 0) === malformed) refuse(rule, 'a decimal in quotes, such as "0.01"')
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

export function scalesOf({ tick, lot, priceScale, quantityScale }: InstrumentRules): Omit<Scales, 'name'> {
  const decimalsOf = (text: string): number => text.split('.')[1]?.replace(/0+$/, '').length ?? 0
  return { priceScale: priceScale ?? decimalsOf(tick), quantityScale: quantityScale ?? decimalsOf(lot) }
}

/** Reads the prices or the quantities of one instrument. */
class Measure {
  readonly what: 'price' | 'quantity'
  readonly scale: number
  readonly step: number
  readonly min: number
  readonly max: number

  constructor(what: Measure['what'], scale: number, bounds: Pick<Measure, 'step' | 'min' | 'max'>) {
    this.what = what
    this.scale = scale
    this.step = bounds.step
    this.min = bounds.min
    this.max = bounds.max
  }

  /** Any value that can be stored, whatever the rules say today. */
  parse(text: unknown): number {
    const units = parseUnits(text, this.scale)
    if (units > 0 || (units === 0 && this.what === 'price')) return units
    if (units === tooLarge) throw this.overflow(`the ${this.what}`)
    if (units !== malformed) throw this.#offStep(text as string)
    throw ordersErrors.bad_request({ field: this.what, expected: 'an unsigned decimal string, such as "12.5"' })
  }

  checkStep(units: number): void {
    if (this.step !== 1 && units % this.step !== 0) throw this.#offStep(this.format(units))
  }

  check(units: number): void {
    this.checkStep(units)
    if (units >= this.min && units <= this.max) return
    const [relation, limit] = units < this.min ? ['below', this.min] : ['above', this.max]
    const error = this.what === 'price' ? ordersErrors.price_band : ordersErrors.quantity_limit
    throw error({ value: this.format(units), relation, limit: this.format(limit) })
  }

  format(units: number): string {
    return formatUnits(units, this.scale)
  }

  overflow(what: string): Error {
    return ordersErrors.overflow({ what, max: this.format(Number.MAX_SAFE_INTEGER) })
  }

  #offStep(value: string): Error {
    return (this.what === 'price' ? ordersErrors.off_tick : ordersErrors.off_lot)({
      value,
      step: this.format(this.step),
    })
  }
}

export class Rules {
  readonly price: Measure
  readonly quantity: Measure
  readonly openOrdersMax: number
  readonly ordersPerSecondMax: number
  readonly #source: InstrumentRules
  /** In units of both scales. Comparing a bigint with a number is exact. */
  readonly #notionalMin: bigint | number
  readonly #notionalMax: bigint | number

  /** Throws `orders.scale_changed` if a rule is finer than the stored scale. */
  constructor(
    rules: InstrumentRules,
    { name, priceScale, quantityScale }: Scales,
    spell = (rule: string): string => rule,
  ) {
    const invalid = (rule: string, expected: string): Error =>
      ordersErrors.bad_request({ field: spell(rule), expected })
    const tooFine = (rule: keyof InstrumentRules, what: string, scale: number): Error =>
      ordersErrors.scale_changed({ instrument: name, what, scale, rule: spell(rule), value: rules[rule] })
    const measure = (what: Measure['what'], scale: number, stepRule: 'tick' | 'lot'): Measure => {
      const unitsOf = (rule: keyof InstrumentRules, absent: number): number => {
        const units = rules[rule] === undefined ? absent : parseUnits(rules[rule], scale)
        if (units === tooPrecise) throw tooFine(rule, what, scale)
        if (units < 0) throw invalid(rule, `at most ${formatUnits(Number.MAX_SAFE_INTEGER, scale)}`)
        return units
      }
      const step = unitsOf(stepRule, 1)
      const bounds = { step, min: unitsOf(`${what}Min`, step), max: unitsOf(`${what}Max`, Number.MAX_SAFE_INTEGER) }
      if (step === 0) throw invalid(stepRule, 'above 0')
      if (bounds.max < bounds.min) throw invalid(`${what}Max`, `at least ${formatUnits(bounds.min, scale)}`)
      return new Measure(what, scale, bounds)
    }
    const notionalOf = (rule: 'notionalMin' | 'notionalMax', absent: number): bigint | number => {
      if (rules[rule] === undefined) return absent
      const units = parseBigUnits(rules[rule], priceScale + quantityScale)
      if (units === undefined) throw tooFine(rule, 'notional', priceScale + quantityScale)
      return units <= Number.MAX_SAFE_INTEGER ? Number(units) : units
    }
    this.#source = rules
    this.price = measure('price', priceScale, 'tick')
    this.quantity = measure('quantity', quantityScale, 'lot')
    this.#notionalMin = notionalOf('notionalMin', 0)
    this.#notionalMax = notionalOf('notionalMax', Number.POSITIVE_INFINITY)
    if (this.#notionalMax < this.#notionalMin) throw invalid('notionalMax', `at least ${rules.notionalMin}`)
    this.openOrdersMax = rules.openOrdersMax ?? Number.POSITIVE_INFINITY
    this.ordersPerSecondMax = rules.ordersPerSecondMax ?? Number.POSITIVE_INFINITY
  }

  /** Checks the terms of a new or amended order. */
  check(price: number, quantity: number): void {
    this.price.check(price)
    this.quantity.check(quantity)
    const product = price * quantity
    const notional = product <= Number.MAX_SAFE_INTEGER ? product : BigInt(price) * BigInt(quantity)
    const { notionalMin, notionalMax } = this.#source
    if (notional < this.#notionalMin) throw ordersErrors.notional_limit({ relation: 'below', limit: notionalMin })
    if (notional > this.#notionalMax) throw ordersErrors.notional_limit({ relation: 'above', limit: notionalMax })
  }
}

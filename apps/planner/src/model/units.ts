/**
 * Units of measure, as products of powers of base units: `B`, `op/s`, `core*s/op`, `$/GB/month`, or `1` for a ratio.
 *
 * There are no implicit conversions: to turn days into seconds, a formula must multiply by `86400 [s/day]`. A monthly
 * price therefore cannot be added to a yearly one, and a formula with mismatched units is rejected when it is declared.
 */

import { assert } from '@orbitkv/base'

/** Every base unit, with its meaning. A misspelt unit is an error, not a new unit. */
export const baseUnits: Readonly<Record<string, string>> = {
  B: 'bytes',
  GB: 'billions of bytes, as used in prices',
  s: 'seconds',
  day: 'days',
  month: 'months of 30 days',
  year: 'years of 365 days, or 12 monthly bills',
  $: 'US dollars',
  op: 'client operations: one read, write or scan',
  request: 'client requests: one operation or one batch',
  key: 'keys',
  node: 'machines',
  core: 'processor cores',
  conn: 'connections',
  client: 'client programs',
  io: 'disk operations',
  partition: 'partitions of the key space',
  failure: 'machine failures',
  upgrade: 'rolling upgrades of all machines',
  engineer: 'people',
}

/** The nonzero exponent of each base unit. Treat it as immutable. */
export type Unit = ReadonlyMap<string, number>

export const ratio: Unit = new Map()

/** Parses a unit such as `B`, `op/s` or `core*s/op`. `1` and the empty string are dimensionless. */
export function unit(text: string): Unit {
  const powers = new Map<string, number>()
  for (const [, sign, name] of text.matchAll(/([*/]?)\s*([^*/\s]+)/g)) {
    if (name === '1') continue
    assert(name !== undefined && Object.hasOwn(baseUnits, name), `${name} of ${text} is a base unit`)
    raise(powers, name, sign === '/' ? -1 : 1)
  }
  return powers
}

export function times(a: Unit, b: Unit): Unit {
  return combine(a, b, 1)
}

export function per(a: Unit, b: Unit): Unit {
  return combine(a, b, -1)
}

export function sameUnit(a: Unit, b: Unit): boolean {
  return a.size === b.size && [...a].every(([name, power]) => b.get(name) === power)
}

/** The inverse of `unit`: formats a unit as text such as `$/GB/month`. */
export function unitText(one: Unit): string {
  const spell = (sign: 1 | -1) =>
    [...one].flatMap(([name, power]) => Array.from({ length: Math.max(0, power * sign) }, () => name))
  const above = spell(1).join('*')
  const below = spell(-1).map((name) => `/${name}`)
  return above === '' && below.length === 0 ? '1' : `${above === '' ? '1' : above}${below.join('')}`
}

function combine(a: Unit, b: Unit, sign: 1 | -1): Unit {
  const powers = new Map(a)
  for (const [name, power] of b) raise(powers, name, power * sign)
  return powers
}

function raise(powers: Map<string, number>, name: string, by: number): void {
  const power = (powers.get(name) ?? 0) + by
  if (power === 0) powers.delete(name)
  else powers.set(name, power)
}

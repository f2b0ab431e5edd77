/**
 * Parses an amount such as `33TB`, `100 billion`, `70%`, `1/3`, `0.1ms`, `$500` or `2000/s`, and converts it to the
 * input's unit. Numbers pass through unchanged. Invalid text yields a message that describes the accepted forms.
 */

import { durationUnits, second } from '@orbitkv/base'
import { type Unit, unit } from '../model/units.ts'

const byteNames: Readonly<Record<string, number>> = {
  b: 1,
  byte: 1,
  bytes: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
  pb: 1e15,
  eb: 1e18,
  kib: 1024,
  mib: 1024 ** 2,
  gib: 1024 ** 3,
  tib: 1024 ** 4,
  pib: 1024 ** 5,
  ki: 1024,
  mi: 1024 ** 2,
  gi: 1024 ** 3,
  ti: 1024 ** 4,
  kbit: 1e3 / 8,
  mbit: 1e6 / 8,
  gbit: 1e9 / 8,
  tbit: 1e12 / 8,
}
const timeNames: Readonly<Record<string, number>> = {
  ns: 1e-9,
  us: 1e-6,
  µs: 1e-6,
  ...Object.fromEntries(Object.entries(durationUnits).map(([name, ms]) => [name, ms / second])),
}
const monthSeconds = 30 * 86_400
const yearSeconds = 365 * 86_400
/** The length in seconds of each period that a rate may use, as in `2000/s` or `5M/day`. */
const periods = new Map([
  // In a rate, `/m` could be a minute or a month.
  ...Object.entries(timeNames).filter(([name]) => name !== 'm'),
  ...Object.entries({ sec: 1, hr: 3600, week: 7 * 86_400 }),
  ...Object.entries({ mo: monthSeconds, month: monthSeconds, y: yearSeconds, year: yearSeconds }),
])
const countNames: Readonly<Record<string, number>> = {
  k: 1e3,
  thousand: 1e3,
  m: 1e6,
  million: 1e6,
  b: 1e9,
  g: 1e9,
  bn: 1e9,
  billion: 1e9,
  t: 1e12,
  trillion: 1e12,
}

/** `note` says how a spelling was read that could mean bits or bytes. */
export type Amount = { readonly value: number; readonly note?: string } | { readonly fault: string }

export function readAmount(raw: unknown, unitText: string): Amount {
  const wanted = unit(unitText)
  const fault = { fault: `is not an amount; write a number${example(wanted, unitText)}` }
  if (typeof raw === 'bigint') return { value: Number(raw) }
  if (typeof raw === 'number') {
    return Number.isFinite(raw) ? { value: raw } : { fault: 'must be a finite number' }
  }
  if (typeof raw !== 'string' || raw.length > 100) return fault
  const written = raw.trim().replace(/(?<=[\d\s][kmgt])bps$/i, (bps) => (bps[0] === 'B' ? 'B/s' : 'bit/s'))
  const text = written.toLowerCase()
  const fraction = /^(\d+(?:\.\d+)?)\s*\/\s*(\d+(?:\.\d+)?)$/.exec(text)
  if (fraction !== null) return finite(Number(fraction[1]) / Number(fraction[2]), fault)
  const match = /^(-?)\$?\s*(-?(?:\d[\d,_]*(?:\.\d+)?|\.\d+)(?:e[+-]?\d+)?)\s*(%|[a-zµ]*)(\/[a-z/]+)?$/.exec(text)
  if (match === null) return fault
  const [, minus, digits = '', name = '', rate = ''] = match
  if (digits.includes(',') && !/^-?[1-9]\d{0,2}(,\d{2,3})*,\d{3}([.e]|$)/.test(digits))
    return { fault: 'has a comma that does not separate thousands; write decimals with a point, as in 1.5' }
  if (
    name === '' &&
    namesFor(wanted) === countNames &&
    !unitText.startsWith('$') &&
    /^[1-9]\d{0,2}\.\d{3}$/.test(digits)
  )
    return { fault: 'has a point that may separate thousands; leave it out, or write a further decimal' }
  const number = Number(`${minus}${digits.replaceAll(/[,_]/g, '')}`)
  if (wanted.get('s') === 1 && written.endsWith('M')) return { fault: 'could mean minutes or months; write min or d' }
  const factor = factorOf(name, wanted)
  if (factor === undefined) return fault
  const scale = rateScale(rate, unitText)
  if (scale === undefined) return { fault: `has the rate ${rate}, which does not fit the unit ${unitText}` }
  // Round to 15 digits, so that 70% is 0.7 and not 0.7000000000000001.
  const amount = (divisor: number): Amount =>
    finite(Number(((number * factor * scale) / divisor).toPrecision(15)), fault)
  const prefix = wanted.get('B') === 1 ? /([kmgtpe]i?)b(?:\/|$)/i.exec(written) : null
  if (prefix === null || prefix[0].includes('B')) return amount(1)
  // Data sheets write bandwidths as Gb/s. In a size, a small b is mostly a byte.
  const isBits = wanted.get('s') === -1
  if (isBits && !/^[A-Z]/.test(prefix[1]))
    return { fault: 'could mean bits or bytes; write a unit such as GB/s or Gbit/s' }
  const note = `${raw.trim()} is read as ${isBits ? 'bits' : 'bytes'}; write a unit such as GB for bytes, or Gbit for bits`
  const read = amount(isBits ? 8 : 1)
  return 'fault' in read ? read : { ...read, note }
}

/** Returns the factor that converts a rate such as `/h` to the period of the input's unit; undefined if it cannot. */
function rateScale(rate: string, unitText: string): number | undefined {
  const own = unitText.split('/').slice(1)
  const foreign = rate
    .split('/')
    .slice(1)
    .filter((name) => !own.includes(name) && !own.includes(name.toUpperCase()))
  if (foreign.length === 0) return 1
  const [given, wanted] = [periods.get(foreign.join('/')), own.map((name) => periods.get(name)).find(Boolean)]
  if (given === undefined || wanted === undefined) return undefined
  // A year has 12 monthly bills.
  if (unitText.startsWith('$') && Math.min(given, wanted) === monthSeconds && Math.max(given, wanted) === yearSeconds)
    return given === yearSeconds ? 1 / 12 : 12
  return wanted / given
}

function finite(value: number, fault: { readonly fault: string }): Amount {
  return Number.isFinite(value) ? { value } : fault
}

function factorOf(name: string, wanted: Unit): number | undefined {
  if (name === '') return 1
  const names = namesFor(wanted)
  return Object.hasOwn(names, name) ? names[name] : undefined
}

function namesFor(wanted: Unit): Readonly<Record<string, number>> {
  if (wanted.size === 0) return { '%': 0.01, x: 1 }
  if (wanted.get('B') === 1) return byteNames
  if (wanted.get('s') === 1) return timeNames
  if (wanted.get('day') === 1) return { d: 1, day: 1, days: 1, h: 1 / 24, y: 365, year: 365, years: 365 }
  if (wanted.get('year') === 1) return { y: 1, year: 1, years: 1, d: 1 / 365, day: 1 / 365, days: 1 / 365 }
  return countNames
}

function example(wanted: Unit, unitText: string): string {
  if (wanted.size === 0) return ', a percentage such as 70% or a fraction such as 1/3'
  if (wanted.get('B') === 1) return ' of bytes, or an amount such as 1KB or 33TB'
  if (wanted.get('s') === 1) return ' of seconds, or a time such as 0.1ms or 1h'
  if (unitText === 'op/day') return ' a day, or an amount such as 100 billion or 2000/s'
  return ' or an amount such as 5M or 10 billion'
}

/** Finds the values of one run and formats them as the cells of a table. */

import { formatRatio } from '../harness/chart.ts'
import type { Spread } from '../harness/statistics.ts'
import type { Result } from './results.ts'

/** The unit in which a benchmark reports a value. A time is shown in the unit that suits its size. */
export type Unit = 'ns' | 'µs' | 'ms' | 's' | '/s' | 'MiB' | 'MB' | ''

export const notRecorded = 'not recorded'

const secondsIn = { s: 1, ms: 1e-3, µs: 1e-6, ns: 1e-9 }

/** Keys are those of results.ts, in which `*` stands for any text. Every cell of a run without a result is empty. */
export class Cells {
  readonly #result: Result | undefined
  readonly #onMissing: (key: string) => void

  constructor(result: Result | undefined, onMissing: (key: string) => void) {
    this.#result = result
    this.#onMissing = onMissing
  }

  /** The size of the run's data set. Of several `--keys`, the last counts. */
  get keys(): string {
    return format(Number(/.*--keys (\d+)/.exec(this.#result?.command ?? '')?.[1] ?? 0), '')
  }

  value(key: string, unit: Unit = ''): string {
    const value = this.#find(key)
    return value === undefined ? '' : format(value, unit)
  }

  /** A value that may be absent. Only the percentiles other than p99 are not then reported as missing, since older results lack them. */
  number(key: string): number | undefined {
    return this.#find(key, /\bp(50|95|99\.9)\b/.test(key))
  }

  /** The cells for p50, p99 and p99.9, which take the place of `%` in the key. */
  percentiles(key: string, unit: Unit): string[] {
    return ['p50', 'p99', 'p99.9'].map((rank) => {
      const own = key.replace('%', rank)
      const value = this.number(own)
      if (value === undefined) return notRecorded
      return own.endsWith(' | ratio') ? this.ratio(own.replace(' | ratio', '')) : format(value, unit)
    })
  }

  ours(comparison: string, unit: Unit = ''): string {
    return this.value(`${comparison} | ours`, unit)
  }

  ratio(comparison: string): string {
    const ratio = this.#find(`${comparison} | ratio`)
    if (ratio === undefined) return ''
    const { min = ratio, max = ratio } = this.spread(comparison) ?? {}
    const range = min === max ? '' : ` (${[min, max].map((one) => formatRatio(one).slice(0, -1)).join('–')})`
    return this.boldIfLost(comparison, formatRatio(ratio)) + range
  }

  /** OrbitKV's value, the peer's value and their ratio. */
  sides(comparison: string, unit: Unit): string[] {
    return [this.ours(comparison, unit), this.value(`${comparison} | theirs`, unit), this.ratio(comparison)]
  }

  /** A ratio that is shown as 1.0x is no loss. */
  boldIfLost(comparison: string, cell: string): string {
    return Number.parseFloat(formatRatio(this.#find(`${comparison} | ratio`) ?? 1)) < 1 ? `**${cell}**` : cell
  }

  spread(comparison: string): Spread | undefined {
    const [median, min, max] = ['ratio', 'min', 'max'].map((field) => this.#find(`${comparison} | ${field}`))
    return median && min && max ? { median, min, max } : undefined
  }

  /** Every value that the key matches, in the order in which they were recorded. */
  series(key: string): number[] {
    const pattern = new RegExp(`^${key.replace(/[^\w *]/g, '\\$&').replaceAll('*', '[^|]*')}$`)
    return Object.entries(this.#result?.values ?? {}).flatMap(([name, value]) => (pattern.test(name) ? [value] : []))
  }

  #find(key: string, isOptional = false): number | undefined {
    if (this.#result === undefined) return undefined
    const found = this.series(key)
    if (found.length === 1) return found[0]
    if (!isOptional) this.#onMissing(key)
    return undefined
  }
}

export function format(value: number, unit: Unit, digitsMin = 2): string {
  const digits = (number: number): string =>
    number.toLocaleString('en-US', { maximumSignificantDigits: number < 100 ? digitsMin : 3 })
  if (unit === '' || unit === '/s') return `${digits(value)}${unit}`
  if (unit === 'MiB') return `${digits(value)} MiB`
  if (unit === 'MB') return value < 1000 ? `${digits(value)} MB` : `${digits(value / 1000)} GB`
  const seconds = value * secondsIn[unit]
  const [name, size] = Object.entries(secondsIn).find(([, one]) => seconds >= one) ?? ['ns', secondsIn.ns]
  return `${digits(seconds / size)} ${name}`
}

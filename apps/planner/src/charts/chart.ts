/**
 * The data model of a chart: labelled series of numbers with units, independent of rendering. Renderers call
 * `checkChart` first and rely on its checks.
 */

import { chartErrors } from './errors.ts'

export interface Axis {
  readonly label: string
  /**
   * `bytes`, `bytes/s` and `seconds` are scaled to a suitable unit, and `share` is shown as a percentage. Any other
   * unit, such as `operations/s` or `USD`, gets the prefixes k, M and G. Empty for plain numbers.
   */
  readonly unit: string
  /** Defaults to `linear`. With `log`, every value must be positive. */
  readonly scale?: 'linear' | 'log'
}

export interface Point {
  readonly x: number
  readonly y: number
}

export interface LineChart {
  readonly kind: 'line'
  readonly title: string
  /** Alternative text for screen readers. Generated from the data by default. */
  readonly description?: string
  readonly x: Axis
  readonly y: Axis
  /** Points are joined in the order given. */
  readonly series: readonly { readonly label: string; readonly points: readonly Point[] }[]
}

export interface BarChart {
  readonly kind: 'bars'
  readonly title: string
  readonly description?: string
  /** The categories on the x axis. Each has one bar per series. */
  readonly groups: readonly string[]
  readonly y: Axis
  /** One value per group; undefined if it is missing. */
  readonly series: readonly { readonly label: string; readonly values: readonly (number | undefined)[] }[]
}

export type Chart = LineChart | BarChart

/** The maximum number of series in a chart. More could not be told apart. */
export const seriesMax = 8

/** Limits values so that axis calculations stay numerically safe. */
const magnitudeMax = 1e30

/** Throws `chart.bad_shape` or `chart.bad_number` unless the chart can be drawn. */
export function checkChart(chart: Chart): void {
  const { title, series } = chart
  const refuse = (problem: string) => chartErrors.bad_shape({ title, problem })
  if (series.length > seriesMax) throw refuse(`${series.length} series exceed the limit of ${seriesMax}`)
  for (const { label } of series)
    if (series.filter((one) => one.label === label).length > 1) throw refuse(`two series are called "${label}"`)
  if (chart.kind === 'line') {
    for (const { label, points } of chart.series)
      for (const [index, { x, y }] of points.entries()) {
        checkNumber(title, chart.x, x, `x of point ${index} of "${label}"`)
        checkNumber(title, chart.y, y, `y of point ${index} of "${label}"`)
      }
    return
  }
  for (const { label, values } of chart.series) {
    if (values.length !== chart.groups.length)
      throw refuse(`"${label}" has ${values.length} values for ${chart.groups.length} groups`)
    for (const [index, value] of values.entries())
      if (value !== undefined) checkNumber(title, chart.y, value, `"${label}" of "${chart.groups[index]}"`)
  }
}

function checkNumber(title: string, { scale }: Axis, value: number, where: string): void {
  if (!(Math.abs(value) <= magnitudeMax))
    throw chartErrors.bad_number({ title, where, value, expected: `a number from -${magnitudeMax} to ${magnitudeMax}` })
  if (scale === 'log' && !(value >= 1 / magnitudeMax))
    throw chartErrors.bad_number({ title, where, value, expected: 'positive, as a logarithmic axis requires' })
}

/** All values that an axis must cover. */
export function valuesOf(chart: Chart, axis: 'x' | 'y'): number[] {
  if (chart.kind === 'line') return chart.series.flatMap(({ points }) => points.map((point) => point[axis]))
  return chart.series.flatMap(({ values }) => values.filter((value) => value !== undefined))
}

/** The axis title. It omits the unit if the tick labels or the axis label already show it. */
export function axisTitle({ label, unit, scale }: Axis): string {
  const isNamed = ['', 'bytes', 'bytes/s', 'seconds', 'share', label.toLowerCase()].includes(unit)
  return `${label}${isNamed ? '' : ` (${unit})`}${scale === 'log' ? ', logarithmic' : ''}`
}

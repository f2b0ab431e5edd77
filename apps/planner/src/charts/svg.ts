/**
 * Renders a chart as a self-contained SVG document, with light and dark themes, and a title and description for screen
 * readers. The output is deterministic.
 */

import { axisTitle, type BarChart, type Chart, checkChart, type LineChart, valuesOf } from './chart.ts'
import { describeChart } from './describe.ts'
import { chartErrors } from './errors.ts'
import { formatValue } from './format.ts'
import { type Scale, scaleFor } from './scale.ts'
import { element, escapeXml, fitText, px, styleSheet, text, textWidth } from './svg-text.ts'

export interface SvgOptions {
  readonly widthPixels?: number
  readonly heightPixels?: number
}

interface Box {
  readonly left: number
  readonly right: number
  readonly top: number
  readonly bottom: number
}

const margin = 16
const legendRowHeight = 20
/** Series with more points are drawn without markers, which would hide the line. */
const dottedPointsMax = 40
/** The rotation of group labels that do not fit side by side. */
const rotationDegrees = 35
const rotationRadians = (rotationDegrees * Math.PI) / 180
const rotatedWidthMax = 160
/** Space for the value label above a positive bar or below a negative one. */
const valueLabelHeight = 12

export function chartToSvg(chart: Chart, { widthPixels = 720, heightPixels = 420 }: SvgOptions = {}): string {
  checkChart(chart)
  checkSize('widthPixels', widthPixels)
  checkSize('heightPixels', heightPixels)
  const legend = drawLegend(chart, widthPixels)
  const isRotated = chart.kind === 'bars' && areRotated(chart.groups, widthPixels)
  const top = legend.height + (chart.kind === 'line' ? 62 : 62 + valueLabelHeight)
  const bottom = heightPixels - (chart.kind === 'line' ? 48 : groupLabelsHeight(chart, isRotated))
  const y = scaleFor({
    axis: chart.y,
    values: valuesOf(chart, 'y'),
    tickCount: Math.max(2, Math.floor((bottom - top) / 44)),
    isBase: chart.kind === 'bars',
  })
  const left = margin + Math.max(...y.ticks.map(({ label }) => textWidth(label)), 0) + 8
  const box: Box = { left, right: widthPixels - margin - 8, top, bottom }
  const marks = chart.kind === 'line' ? drawLines(chart, box, y) : drawBars(chart, box, y, isRotated)
  const parts = [
    element('rect', { class: 'ground', width: widthPixels, height: heightPixels, rx: 6 }),
    text({ class: 'ink title', x: margin, y: 28 }, fitText(chart.title, widthPixels - 2 * margin, 16)),
    legend.markup,
    text({ class: 'faint', x: margin, y: legend.height + 48 }, fitText(axisTitle(chart.y), widthPixels - 2 * margin)),
    drawYAxis(y, box),
    marks,
    valuesOf(chart, 'y').length > 0 ? '' : drawEmptyNotice(box),
  ]
  return wrap(chart, widthPixels, heightPixels, parts)
}

function checkSize(name: string, value: number): void {
  const [min, max] = [200, 4000]
  if (!Number.isInteger(value) || value < min || value > max) throw chartErrors.bad_option({ name, value, min, max })
}

function wrap(chart: Chart, width: number, height: number, parts: readonly string[]): string {
  const content = [
    element('title', { id: `${idOf(chart)}-title` }, escapeXml(chart.title) || ' '),
    element('desc', { id: `${idOf(chart)}-desc` }, escapeXml(describeChart(chart))),
    styleSheet,
    ...parts.filter((part) => part !== ''),
  ]
  const attributes = {
    xmlns: 'http://www.w3.org/2000/svg',
    viewBox: `0 0 ${px(width)} ${px(height)}`,
    width,
    height,
    class: 'orbit-chart',
    role: 'img',
    'aria-labelledby': `${idOf(chart)}-title ${idOf(chart)}-desc`,
  }
  return `${element('svg', attributes, `\n${content.join('\n')}\n`)}\n`
}

/** Derives element ids from the chart's content, so that several charts can share a page. */
function idOf(chart: Chart): string {
  let hash = 0
  for (const char of JSON.stringify(chart)) hash = (Math.imul(hash, 31) + char.charCodeAt(0)) | 0
  return `chart-${(hash >>> 0).toString(36)}`
}

/** Draws the legend. A chart with a single series has none, because the title names the series. */
function drawLegend(chart: Chart, width: number): { markup: string; height: number } {
  if (chart.series.length < 2) return { markup: '', height: 0 }
  const parts: string[] = []
  let x = margin
  let y = 50
  for (const [index, { label }] of chart.series.entries()) {
    const shown = fitText(label, width - 2 * margin - 30)
    const entryWidth = 30 + textWidth(shown) + 16
    if (x > margin && x + entryWidth > width - margin) {
      x = margin
      y += legendRowHeight
    }
    const key =
      chart.kind === 'line'
        ? element('path', { class: `curve line${index}`, d: `M${px(x)} ${px(y - 4)}h24` })
        : element('rect', { class: `fill${index}`, x: x + 6, y: y - 10, width: 12, height: 12, rx: 2 })
    parts.push(key, text({ class: 'ink', x: x + 30, y }, shown))
    x += entryWidth
  }
  return { markup: parts.join('\n'), height: y - 50 + legendRowHeight }
}

function drawYAxis({ ticks }: Scale, box: Box): string {
  return ticks
    .map(({ position, label }) => {
      const y = yAt(box, position)
      const line = element('path', { class: 'grid', d: `M${px(box.left)} ${px(y)}H${px(box.right)}` })
      return line + text({ class: 'faint end', x: box.left - 8, y: y + 4 }, label)
    })
    .join('\n')
}

const xAt = (box: Box, position: number): number => box.left + position * (box.right - box.left)
const yAt = (box: Box, position: number): number => box.bottom - position * (box.bottom - box.top)

const baseLine = (box: Box, position: number): string =>
  element('path', { class: 'axis', d: `M${px(box.left)} ${px(yAt(box, position))}H${px(box.right)}` })

function drawEmptyNotice(box: Box): string {
  return text({ class: 'faint middle', x: xAt(box, 0.5), y: yAt(box, 0.5) }, 'no data')
}

function drawLines(chart: LineChart, box: Box, yScale: Scale): string {
  const values = valuesOf(chart, 'x')
  const tickCount = Math.max(2, Math.floor((box.right - box.left) / 90))
  const xScale = scaleFor({ axis: chart.x, values, tickCount, isBase: false, isTight: true })
  const ticks = xScale.ticks.map(({ position, label }) => {
    const x = xAt(box, position)
    const tick = element('path', { class: 'axis', d: `M${px(x)} ${px(box.bottom)}v5` })
    return tick + text({ class: 'faint middle', x, y: box.bottom + 18 }, label)
  })
  const middle = { class: 'faint middle', x: xAt(box, 0.5), y: box.bottom + 38 }
  const curves = chart.series.map(({ label, points }, index) => {
    const positions = points.map(({ x, y }) => [xAt(box, xScale.position(x)), yAt(box, yScale.position(y))] as const)
    const path = positions.map(([x, y], i) => `${i === 0 ? 'M' : 'L'}${px(x)} ${px(y)}`).join('')
    const curve = points.length < 2 ? '' : element('path', { class: `curve line${index}`, d: path })
    if (points.length > dottedPointsMax) return curve
    const dots = positions.map(([cx, cy], i) => {
      const { x, y } = points[i]!
      const tip = `${label}: ${formatValue(y, chart.y.unit)} at ${formatValue(x, chart.x.unit)}`
      return element('circle', { class: `fill${index}`, cx, cy, r: 3 }, element('title', {}, escapeXml(tip)))
    })
    return curve + dots.join('')
  })
  return [baseLine(box, 0), ...ticks, text(middle, axisTitle(chart.x)), ...curves].join('\n')
}

function drawBars(chart: BarChart, box: Box, yScale: Scale, isRotated: boolean): string {
  const slot = (box.right - box.left) / Math.max(1, chart.groups.length)
  const barWidth = Math.min(48, (slot * 0.8) / Math.max(1, chart.series.length))
  const base = yAt(box, yScale.basePosition)
  const labelsTop = box.bottom + (hasNegative(chart) ? valueLabelHeight : 0)
  const labels = chart.groups.map((group, index) => {
    const x = box.left + (index + 0.5) * slot
    if (!isRotated) return text({ class: 'faint middle', x, y: labelsTop + 18 }, group)
    const [tx, ty] = [x + 4, labelsTop + 14]
    const transform = `rotate(-${rotationDegrees} ${px(tx)} ${px(ty)})`
    return text(
      { class: 'faint end', x: tx, y: ty, transform },
      fitText(group, Math.min(rotatedWidthMax, tx / Math.cos(rotationRadians) - 4)),
    )
  })
  const bars = chart.series.flatMap(({ label, values }, index) =>
    values.map((value, group) => {
      if (value === undefined) return ''
      const start = box.left + (group + 0.5) * slot + (index - chart.series.length / 2) * barWidth
      const end = yAt(box, yScale.position(value))
      const shown = formatValue(value, chart.y.unit)
      const bar = element(
        'rect',
        {
          class: `fill${index}`,
          x: start + 0.5,
          y: Math.min(base, end),
          width: Math.max(0.5, barWidth - 1),
          // Draw a zero value as a thin line.
          height: Math.max(1, Math.abs(base - end)),
        },
        element('title', {}, escapeXml(`${label}, ${chart.groups[group]}: ${shown}`)),
      )
      const widthAvailable = chart.series.length === 1 ? slot : barWidth + 4
      if (textWidth(shown, 11) > widthAvailable) return bar
      const y = end <= base ? end - 4 : end + 12
      return bar + text({ class: 'ink small middle', x: start + barWidth / 2, y }, shown)
    }),
  )
  return [...bars, baseLine(box, yScale.basePosition), ...labels].join('\n')
}

/**
 * Whether group labels must be rotated. Allows 100 pixels for the margins and y-axis labels, whose width is not yet
 * known.
 */
const areRotated = (groups: readonly string[], width: number): boolean =>
  groups.some((group) => textWidth(group) > (width - 100) / groups.length - 6)

const hasNegative = (chart: BarChart): boolean => valuesOf(chart, 'y').some((value) => value < 0)

function groupLabelsHeight(chart: BarChart, isRotated: boolean): number {
  const below = hasNegative(chart) ? valueLabelHeight : 0
  if (!isRotated) return 32 + below
  const longest = Math.max(...chart.groups.map((group) => Math.min(rotatedWidthMax, textWidth(group))))
  return 28 + below + longest * Math.sin(rotationRadians)
}

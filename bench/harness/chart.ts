/**
 * Draws a report's comparisons as an SVG chart, with one bar for each ratio on a logarithmic axis. bench/chart.ts is its
 * command. The chart brings its own background, in a light and a dark scheme, so it is readable on any page.
 */

import type { Comparison } from './report.ts'

const width = 780
const margin = 14
const rowHeight = 20
const groupGap = 8
const top = 66
/** An upper estimate for the 12 px font. SVG cannot measure text before it is shown. */
const characterWidth = 6.6
const ratioColumnWidth = 64
const plotWidthMin = 280

export const style: string = `<style>
  svg { font: 12px system-ui, sans-serif }
  rect { fill: #fff } text { fill: #1f2328 } .note { fill: #59636e } .title { font-size: 15px; font-weight: bold }
  .grid { stroke: #d8dee4 } .line { stroke: #1f2328 } .win { stroke: #5b9bd5 } .loss { stroke: #e8913a }
  @media (prefers-color-scheme: dark) {
    rect { fill: #0d1117 } text { fill: #e6edf3 } .note { fill: #9198a1 } .grid { stroke: #30363d } .line { stroke: #e6edf3 }
  }
</style>`

/** What a chart takes from a report. */
interface Charted {
  readonly comparisons: readonly Pick<Comparison, 'part' | 'name' | 'other' | 'ratio'>[]
  /** How to read the ratios, if they do not compare OrbitKV with a peer. */
  readonly note?: string
  readonly command: string
  readonly machine: { readonly cpu: string }
}

interface Row extends Pick<Comparison, 'other' | 'ratio'> {
  /** Empty if the row above has the same workload. */
  readonly workload: string
  readonly y: number
}

/** Where the ratios from 2^low to 2^high lie. */
interface Axis {
  readonly low: number
  readonly high: number
  xOf(ratio: number): number
}

/** Throws if there is no comparison, or if one has a ratio that a logarithmic axis cannot show. */
export function drawChart(title: string, report: Charted): string {
  const rows = rowsOf(report.comparisons)
  const peerX = margin + widthOf(rows.map(({ workload }) => workload))
  const left = peerX + widthOf(rows.map(({ other }) => other))
  const right = Math.max(left + plotWidthMin, width - ratioColumnWidth)
  const axis = axisOf(rows, left, right)
  const bottom = rows.at(-1)!.y + rowHeight / 2 + groupGap / 2
  const [fullWidth, height] = [right + ratioColumnWidth, bottom + 62]
  const hasRounds = report.comparisons.some(({ ratio }) => ratio.min < ratio.max)
  const legend = hasRounds ? ' A bar is the median of the rounds, and a line is their range.' : ''
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${fullWidth}" height="${height}" viewBox="0 0 ${fullWidth} ${height}" role="img">`,
    `<title>${escaped(title)}</title>`,
    style,
    '<rect width="100%" height="100%" rx="6"/>',
    text(margin, 26, title, 'class="title"'),
    text(margin, 46, report.note ?? `To the right of 1x, OrbitKV is better than the peer.${legend}`, 'class="note"'),
    ...gridOf(axis, bottom),
    ...rows.flatMap((row) => [
      text(margin, row.y + 4, row.workload),
      text(peerX, row.y + 4, row.other, 'class="note"'),
      ...barOf(row, axis),
      text(fullWidth - margin, row.y + 4, formatRatio(row.ratio.median), 'text-anchor="end"'),
    ]),
    text(margin, bottom + 36, report.command, 'class="note"'),
    text(margin, bottom + 52, report.machine.cpu, 'class="note"'),
    '</svg>\n',
  ].join('\n')
}

/** The comparisons of one workload with several peers form a group. */
function rowsOf(comparisons: Charted['comparisons']): Row[] {
  if (comparisons.length === 0) throw new Error('there is no comparison to draw')
  const hasParts = comparisons.some(({ part }) => part !== comparisons[0].part)
  const workloadOf = ({ part, name }: Pick<Comparison, 'part' | 'name'>): string =>
    hasParts ? `${part}: ${name}` : name
  const rows: Row[] = []
  for (const [group, workload] of [...new Set(comparisons.map(workloadOf))].entries()) {
    for (const [i, { other, ratio }] of comparisons.filter((one) => workloadOf(one) === workload).entries()) {
      if (![ratio.min, ratio.median, ratio.max].every((value) => Number.isFinite(value) && value > 0)) {
        throw new Error(`${workload} has no positive ratio against ${other}`)
      }
      const y = top + rows.length * rowHeight + group * groupGap + rowHeight / 2
      rows.push({ workload: i === 0 ? workload : '', other, ratio, y })
    }
  }
  return rows
}

function widthOf(labels: readonly string[]): number {
  return Math.ceil(Math.max(...labels.map(({ length }) => length)) * characterWidth) + margin
}

function axisOf(rows: readonly Row[], left: number, right: number): Axis {
  const powers = rows.flatMap(({ ratio }) => [Math.log2(ratio.min), Math.log2(ratio.max)])
  const [low, high] = [Math.floor(Math.min(-1, ...powers)), Math.ceil(Math.max(1, ...powers))]
  return { low, high, xOf: (ratio) => Math.round(left + ((Math.log2(ratio) - low) / (high - low)) * (right - left)) }
}

function gridOf({ low, high, xOf }: Axis, bottom: number): string[] {
  // Where the labels would overlap, some powers of two are left out.
  const stride = Math.ceil(
    (Math.max(`1/${2 ** -low}`.length, `${2 ** high}x `.length) * characterWidth) / (xOf(2) - xOf(1)),
  )
  const powers = Array.from({ length: high - low + 1 }, (_, step) => low + step)
  const ratios = powers.filter((power) => power % stride === 0).map((power) => 2 ** power)
  return ratios.flatMap((ratio) => [
    `<path class="${ratio === 1 ? 'line' : 'grid'}" d="M${xOf(ratio)} ${top - groupGap / 2}V${bottom}"/>`,
    text(xOf(ratio), bottom + 15, ratio < 1 ? `1/${1 / ratio}` : `${ratio}x`, 'class="note" text-anchor="middle"'),
  ])
}

function barOf({ ratio: { median, min, max }, y }: Row, { xOf }: Axis): string[] {
  const bar = `<path class="${median >= 1 ? 'win' : 'loss'}" d="M${xOf(1)} ${y}H${xOf(median)}" stroke-width="14"/>`
  return min === max ? [bar] : [bar, `<path class="line" d="M${xOf(min)} ${y}H${xOf(max)}"/>`]
}

/** Two significant digits. */
export function formatRatio(ratio: number): string {
  return `${ratio < 9.95 ? ratio.toPrecision(2) : Math.round(ratio)}x`
}

export function text(x: number, y: number, words: string, attributes?: string): string {
  return `<text x="${x}" y="${y}"${attributes === undefined ? '' : ` ${attributes}`}>${escaped(words)}</text>`
}

/** XML has no way to write most control characters, so they become spaces. */
function escaped(words: string): string {
  return words.replace(/\p{Cc}/gu, ' ').replace(/[&<>]/g, (character) => `&#${character.charCodeAt(0)};`)
}

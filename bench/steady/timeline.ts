/** Draws the p99 of each interval of the steady benchmark, as one panel for reads and one for writes. */

import { style, text } from '../harness/chart.ts'
import { kinds } from './load.ts'
import { goalsMs, timelineTitle } from './trial.ts'

const width = 780
const left = 70
const right = width - 24
const top = 84
const panelHeight = 130
const panelGap = 50
const sides = [
  { part: 'valkey', name: 'Valkey', stroke: 'loss' },
  { part: 'mmap', name: 'OrbitKV', stroke: 'win' },
]

/** `values` are named as in figures/results.ts. */
export function drawTimeline(values: Readonly<Record<string, number>>, origin: string): string {
  const points = Object.entries(values).flatMap(([name, ms]) => {
    const [part, title, second, kind] = name.split(' | ')
    return title === timelineTitle ? [{ part, kind, second: Number(second), ms }] : []
  })
  const seconds = Math.max(...points.map(({ second }) => second))
  const low = Math.floor(Math.log10(Math.min(1, ...points.map(({ ms }) => ms))))
  const high = Math.ceil(Math.log10(Math.max(100, ...points.map(({ ms }) => ms))))
  const xOf = (second: number): number => Math.round(left + ((right - left) * second) / seconds)
  const panels = kinds.flatMap((kind, index) => {
    const bottom = top + panelHeight + index * (panelHeight + panelGap)
    const yOf = (ms: number): number => Math.round(bottom - (panelHeight * (Math.log10(ms) - low)) / (high - low))
    const levelsMs = Array.from({ length: high - low + 1 }, (_, step) => 10 ** (low + step))
    return [
      text(left, bottom - panelHeight - 8, `p99 of ${kind}`),
      ...levelsMs.flatMap((ms) => [
        `<path class="grid" d="M${left} ${yOf(ms)}H${right}"/>`,
        text(left - 6, yOf(ms) + 4, ms < 1000 ? `${ms} ms` : `${ms / 1000} s`, 'class="note" text-anchor="end"'),
      ]),
      ...[0, 1, 2, 3, 4, 5]
        .map((fifths) => Math.round((seconds * fifths) / 5))
        .map((second) => text(xOf(second), bottom + 16, `${second} s`, 'class="note" text-anchor="middle"')),
      `<path class="line" stroke-dasharray="4" d="M${left} ${yOf(goalsMs[kind][99])}H${right}"/>`,
      ...sides.map(({ part, stroke }) => {
        const own = points.filter((point) => point.part === part && point.kind === kind)
        const line = own.map(({ second, ms }) => `${xOf(second)},${yOf(ms)}`).join(' ')
        return `<polyline class="${stroke}" fill="none" stroke-width="2" points="${line}"/>`
      }),
    ]
  })
  const title = 'Tail latency under a steady load'
  const height = top + 2 * (panelHeight + panelGap)
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>${title}</title>`,
    style,
    '<rect width="100%" height="100%" rx="6"/>',
    text(14, 26, title, 'class="title"'),
    text(14, 46, 'Lower is better, and the dashed line is the target.', 'class="note"'),
    ...sides.flatMap(({ name, stroke }, index) => [
      `<path class="${stroke}" stroke-width="2" d="M${right - 80 - 100 * index} 42h20"/>`,
      text(right - 54 - 100 * index, 46, name),
    ]),
    ...panels,
    text(14, height - 10, origin, 'class="note"'),
    '</svg>\n',
  ].join('\n')
}

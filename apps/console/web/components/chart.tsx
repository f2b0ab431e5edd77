/** A line chart on uPlot. Its legend is text, and shows the values under the pointer or else the latest ones. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { type Format, timeOfDay } from '../format.ts'

export interface Series {
  readonly label: string
  readonly values: readonly (number | null | undefined)[]
  readonly color?: string
  readonly isDashed?: boolean
  /** Filled steps. `before` draws each value to the left of its point. */
  readonly step?: 'before' | 'after'
}

interface Props {
  readonly title: string
  /** Unix milliseconds, unless `formatX` is given. */
  readonly x: readonly number[]
  readonly series: readonly Series[]
  readonly format: Format
  readonly formatX?: Format
  readonly height?: number
  /** Keeps ordinary values readable beside a spike. Zeros become gaps. */
  readonly isLogarithmic?: boolean
}

/** Each has a contrast of 3:1 on both themes. */
export const palette = ['#4c7ef3', '#d97706', '#0d9c8a', '#b45fd6', '#e0527a', '#6b8e23', '#1896c4', '#8a8f98']
const windowMsMin = 30_000
const timeTicksMs = [10, 15, 30, 60, 120, 300, 900, 3600, 21_600, 86_400].map((seconds) => seconds * 1000)

export function Chart(props: Props) {
  const { title, x, series, format, formatX = timeOfDay, height = 150 } = props
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | undefined>(undefined)
  const [pointed, setPointed] = useState<number | undefined>(undefined)

  useLayoutEffect(() => {
    const container = element.current!
    const chart = new uPlot(optionsOf(props, container, setPointed), [[]], container)
    const observer = new ResizeObserver(() => chart.setSize({ width: container.clientWidth, height }))
    const redraw = (): void => chart.redraw(false, true)
    plot.current = chart
    observer.observe(container)
    addEventListener('themechange', redraw)
    return () => {
      removeEventListener('themechange', redraw)
      observer.disconnect()
      chart.destroy()
    }
  }, [JSON.stringify(series.map(({ label }) => label))])
  useLayoutEffect(() => {
    plot.current?.setData([
      [...x],
      ...series.map(({ values }) => values.map((value) => (props.isLogarithmic ? value || null : (value ?? null)))),
    ])
  }, [x, series])

  const index = pointed ?? x.length - 1
  return (
    <figure class="card chart">
      <figcaption>
        <h2>{title}</h2>
        <span class="muted">{pointed === undefined ? '' : formatX(x[pointed])}</span>
      </figcaption>
      <div ref={element} role="img" aria-label={`Chart: ${title}`} style={{ height: `${height}px` }} />
      <ul class="legend">
        {series.map(({ label, values, color, isDashed, step }, i) => (
          <li key={label}>
            <i
              style={{
                borderColor: color ?? palette[i % palette.length],
                borderTopStyle: isDashed ? 'dotted' : 'solid',
              }}
            />
            {label} {(step === undefined || pointed !== undefined) && <b>{format(values[index])}</b>}
          </li>
        ))}
      </ul>
    </figure>
  )
}

function optionsOf(
  { series, format, formatX, height = 150, isLogarithmic }: Props,
  container: HTMLElement,
  onPoint: (index?: number) => void,
): uPlot.Options {
  const style = getComputedStyle(container)
  const axis = { stroke: () => style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } }
  const lastMinute = (_: uPlot, first: number | null, last: number | null): [number, number] => {
    const endMs = last ?? Date.now()
    return [Math.min(first ?? endMs, endMs - windowMsMin), endMs]
  }
  return {
    width: container.clientWidth,
    height,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(chart) => onPoint(chart.cursor.idx ?? undefined)] },
    scales: {
      x: { time: false, ...(formatX === undefined && { range: lastMinute }) },
      y: isLogarithmic ? { distr: 3, range: decades } : { range: (_, _min, max) => [0, max > 0 ? max * 1.15 : 1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 80,
        grid: { show: false },
        ...(formatX === undefined && { incrs: timeTicksMs }),
        values: (_, ticks) => ticks.map((tick) => (formatX ?? timeOfDay)(tick)),
      },
      {
        ...axis,
        size: 56,
        space: 28,
        ...(isLogarithmic && { splits: (_, _axis, min, max) => powersOfTen(min, max), filter: (_, ticks) => ticks }),
        grid: { stroke: '#8884', width: 1 },
        values: (_, ticks) => ticks.map((tick) => format(tick)),
      },
    ],
    series: [
      {},
      ...series.map(({ label, isDashed, step, color }, i) => {
        const stroke = color ?? palette[i % palette.length]
        const steps = step && { paths: uPlot.paths.stepped!({ align: step === 'after' ? 1 : -1 }), fill: `${stroke}30` }
        return { label, stroke, width: 1.6, dash: isDashed ? [2, 3] : [], points: { show: false }, ...steps }
      }),
    ],
  }
}

function decades(_: uPlot, min: number | null, max: number | null): [number, number] {
  if (min === null || max === null) return [0.001, 1]
  return [10 ** Math.floor(Math.log10(min)), 10 ** Math.floor(Math.log10(max) + 1)]
}

function powersOfTen(min: number, max: number): number[] {
  const first = Math.round(Math.log10(min))
  return Array.from({ length: Math.round(Math.log10(max)) - first + 1 }, (_, i) => Number(`1e${first + i}`))
}

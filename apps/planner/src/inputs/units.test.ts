/** Every unit on every input that takes it. The factors here come from the manual, not from the parser's tables. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sourceOf } from '../analysis/plan.ts'
import { kinds, smallest } from '../presets-suite.ts'
import { readInputs } from './read.ts'
import { inputSpecs } from './table.ts'

type Factors = Readonly<Record<string, number>>

const day = 86_400
const seconds: Factors = { ns: 1e-9, us: 1e-6, µs: 1e-6, ms: 1e-3, s: 1, min: 60, h: 3600, d: day, days: day }
const periods: Factors = {
  ms: 1e-3,
  s: 1,
  sec: 1,
  min: 60,
  h: 3600,
  hour: 3600,
  day,
  week: 7 * day,
  month: 30 * day,
  year: 365 * day,
}
const counts: Factors = { k: 1e3, ' thousand': 1e3, M: 1e6, ' million': 1e6, G: 1e9, bn: 1e9, ' billion': 1e9, T: 1e12 }
const decimalBytes = { B: 1, KB: 1e3, MB: 1e6, GB: 1e9, TB: 1e12, PB: 1e15, kbit: 125, Mbit: 125e3, Gbit: 125e6 }
const bytes: Factors = { ...decimalBytes, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50 }

/** What each suffix multiplies a number by, for an input in this unit. */
function suffixesOf(unit: string): Factors {
  const [above, ...below] = unit.split('/')
  const byUnit: Record<string, Factors> = {
    1: { '%': 0.01, x: 1 },
    B: bytes,
    s: seconds,
    'core*s': seconds,
    day: { h: 1 / 24, d: 1, days: 1, years: 365 },
    year: { days: 1 / 365, y: 1, years: 1 },
  }
  const names = { '': 1, ...(byUnit[above] ?? counts) }
  const own = below.find((name) => name in periods)
  if (own === undefined) return names
  const rates = Object.entries(names).flatMap(([name, factor]) =>
    Object.entries(periods).map(([period, length]) => {
      const times = above === '$' && period === 'year' ? 1 / 12 : periods[own] / length
      return [`${name}/${period}`, factor * times]
    }),
  )
  return {
    ...names,
    ...Object.fromEntries(rates),
    ...(unit === 'B/s/node' && { Gbps: 125e6, 'Gb/s': 125e6, MBps: 1e6 }),
  }
}

function read(name: string, text: string, id: string): number | undefined {
  const base = id in smallest.table ? { ...smallest.table, [id]: undefined } : smallest.table
  const table = Object.fromEntries(Object.entries(base).filter(([, value]) => value !== undefined))
  return readInputs([sourceOf('the test', { ...table, [name]: text })], kinds).inputs?.values.get(id)
}

test('each unit is converted once, on each input that takes it', () => {
  const usual = readInputs([smallest], kinds).inputs!.values
  const perDay = inputSpecs.find(({ id }) => id === 'workload.operations_per_day')!
  const named = inputSpecs.map((spec) => ({ spec, name: spec.id, unit: spec.unit, scale: 1 }))
  named.push({ spec: perDay, name: 'workload.operations_per_second', unit: 'op/s', scale: day })
  for (const { spec, name, unit, scale } of named) {
    const wanted =
      usual.get(spec.id) || [0.1, 3, 2000].find((value) => read(name, String(value), spec.id) === value) || 0
    for (const [suffix, factor] of Object.entries(suffixesOf(unit))) {
      const text = `${wanted / factor / scale}${suffix}`
      const found = read(name, text, spec.id)
      assert.ok(Math.abs(found! - wanted) <= 1e-12 * wanted, `${name} = ${text} is ${found}, not ${wanted}`)
    }
  }
})

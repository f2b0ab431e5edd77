/** The chart of a report: the geometry of its bars, its text, and the command that writes it. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { drawChart } from './harness/chart.ts'
import { describeMachine } from './harness/machine.ts'
import { type Comparison, formatJson, type Report } from './harness/report.ts'
import { Samples } from './harness/samples.ts'

const machine = describeMachine()

function comparison(name: string, other: string, ratios: readonly number[], part = 'core'): Comparison {
  const samples = new Samples()
  for (const ratio of ratios) {
    samples.add('ours', ratio)
    samples.add('theirs', 1)
  }
  return samples.compare({
    part,
    name,
    other,
    unit: 'operations/s',
    lessIsBetter: false,
    ours: 'ours',
    theirs: 'theirs',
  })
}

function reportOf(...comparisons: Comparison[]): Report {
  const run = { bench: 'engines', startedAt: '2026-01-01T00:00:00Z', command: 'npm run bench -- engines', machine }
  return { ...run, reportVersion: 1, standard: true, settings: {}, figures: [], comparisons }
}

/** The signed lengths of the horizontal lines of a class. */
function lengths(svg: string, kind: string): number[] {
  const lines = svg.matchAll(new RegExp(`class="${kind}" d="M(\\d+) \\d+H(\\d+)"`, 'g'))
  return [...lines].map(([, from, to]) => Number(to) - Number(from))
}

test('a bar is as long as the logarithm of its median, and a loss points left', () => {
  const rows = [comparison('get', 'a', [2]), comparison('get', 'b', [2, 4, 8]), comparison('scan', 'a', [0.5])]
  const svg = drawChart('title', reportOf(...rows))
  const [twice, fourTimes] = lengths(svg, 'win')
  assert.ok(twice > 50)
  const expected = [2 * twice, 2 * twice, -twice]
  for (const [i, length] of [fourTimes, ...lengths(svg, 'line'), ...lengths(svg, 'loss')].entries()) {
    assert.ok(Math.abs(length - expected[i]) <= 2, `${length} instead of ${expected[i]}`)
  }
  assert.deepEqual(svg.match(/(?<=text-anchor="end">)[^<]+/g), ['2.0x', '4.0x', '0.50x'])
  assert.equal(svg.match(/>get</g)?.length, 1)
})

test('workloads of the same name are told apart by their parts', () => {
  const svg = drawChart('title', reportOf(comparison('get', 'a', [2], 'small'), comparison('get', 'a', [3], 'large')))
  assert.match(svg, />small: get<.*>large: get</s)
})

test('markup and control characters in any label stay text', () => {
  const label = '</text><script>&\0'
  const report = { comparisons: [comparison(label, label, [2])], command: label, machine: { ...machine, cpu: label } }
  const svg = drawChart(label, report)
  assert.equal(svg.split('&#60;/text&#62;&#60;script&#62;&#38; ').length - 1, 6)
  assert.doesNotMatch(svg, /<script|\0/)
})

test('a ratio that the axis cannot show is refused', () => {
  assert.throws(() => drawChart('title', reportOf(comparison('get', 'a', [0]))), /get has no positive ratio against a/)
})

test('the command draws the comparisons that match, and keeps the file if it fails', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-chart-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'chart.svg')
  const run = (input: string, pattern: string) =>
    spawnSync(process.execPath, [join(import.meta.dirname, 'chart.ts'), file, 'title', pattern], {
      input,
      encoding: 'utf8',
    })
  const [get, scan] = [comparison('get', 'a', [2]), comparison('scan', 'a', [3])]
  const json = formatJson(reportOf(get, scan))

  assert.equal(run(json, '^get').status, 0)
  assert.match(run(json, 'put').stderr, /^error: there is no comparison to draw$/m)
  assert.match(run('', 'get').stderr, /^error: standard input is not the --json report/m)
  assert.equal(readFileSync(file, 'utf8'), drawChart('title', reportOf(get)))
})

/** The manual's figures are those of results.json. After a failure, `npm run figures -- --render` makes them again. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root } from '../../tools/toolchain.mjs'
import { fleetResult } from './fleet.ts'
import { generatedBlock, pages, render } from './pages.ts'
import { type Result, type Results, readResults, resultsPath } from './results.ts'
import { tables } from './tables.ts'

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const results = readResults(resultsPath)
const { files, missing } = render(results)

test('no table or chart was edited by hand', () => {
  for (const [path, text] of files) assert.equal(read(path), text, `${path} differs from what results.json gives`)
  const charts = readdirSync(join(root, 'docs/charts')).map((name) => `docs/charts/${name}`)
  assert.deepEqual([...files.keys()].sort(), [...pages, ...charts].sort())
})

test('every table is in a page, and has all of its values', () => {
  const placed = pages.flatMap((page) => Array.from(read(page).matchAll(generatedBlock), ([, name]) => name))
  assert.deepEqual(placed.sort(), ['origin', 'fleet', ...Object.keys(tables)].sort())
  assert.deepEqual(missing, [])
})

test('the text around the tables has no figure of its own', () => {
  const speed = /^## Speed$.*?^## /ms.exec(read('README.md'))![0]
  for (const text of [speed, read('docs/performance.md')]) {
    assert.deepEqual(text.replace(generatedBlock, '').match(/\b\d[\d,.]*(x\b|%|\/s| [nµm]?s\b| [KMG]i?B)/g), null)
  }
})

test('a loss is bold, a flawed result is announced, and a missing value is reported', () => {
  const page = (ratio: number, changes: Partial<Result> = {}): string => {
    const origin = { command: '', commit: '', date: '', machine: '', peers: {} }
    const rendered = render({ start: { ...origin, values: { 'start | plain | lmdb | ratio': ratio }, ...changes } })
    assert.ok(rendered.missing.includes('start: start | plain | lmdb | ours'))
    return rendered.files.get('docs/performance.md')!
  }
  assert.match(page(0.5), /\| \*\*0\.50x\*\* \|/)
  assert.match(page(0.999), /\| 1\.0x \|/)
  assert.doesNotMatch(page(2), /Do not rely/)
  assert.match(page(2, { flaw: 'a trial' }), /Do not rely/)
})

test('a verdict follows from the recorded value, and a target without one says so', () => {
  const page = (values: Result['values']): string =>
    render({ etcd: { ...results.etcd!, values }, orders: { ...results.orders!, values } }).files.get('docs/targets.md')!
  const recorded = page({ 'network | placements | mariadb | ours': 100_000, 'requests | Put p99 | etcd | ours': 5.1 })
  assert.ok(recorded.includes('| Orders over gRPC | 100,000/s | 100,000/s | met |'))
  assert.ok(recorded.includes('| etcd put p99 | 5 ms | 5.1 ms | **missed** |'))
  assert.ok(page({}).includes('| etcd puts | 10,000/s | | not recorded |'))
})

test('a target is not met by a run far below its size', () => {
  const values = { 'durable | 1 KB SET -P 16, wall clock | valkey | ours': 200_000 }
  const page = render({ redis: { ...results.redis!, values } }).files.get('docs/targets.md')!
  assert.match(page, /writes of a petabyte node.* 200,000\/s \| unproven /)
})

test('the output of fleets gives a column for each size and a chart, and a run that failed is refused', () => {
  const record = (nodes: number, ...lines: object[]): Results => {
    const all = [{ steps: ['form'], staggerMs: 0, electionTimeoutMs: 2000 }, ...lines]
    const output = all.map((line) => `${JSON.stringify({ nodes, ...line })}\n`).join('')
    return fleetResult(`> npm's banner\n${output}`, { commit: 'c', date: 'd', machine: 'm' })
  }
  const formed = { step: 'form', seconds: 2 }
  const { files } = render({
    'fleet-24': { ...record(24, formed, { call: 'get', msEach: 2 })['fleet-24']!, commit: 'other' },
    ...record(100, formed, { call: 'get', msEach: 4 }, { call: 'put', failed: 'a timeout' }),
    ...record(3, formed, { call: 'get', msEach: 1 }, { call: 'put', msEach: 3 }),
  })
  assert.ok(
    files.get('docs/scale.md')!.includes('| get | 1 ms | 2 ms | 4 ms |\n| put | 3 ms | not measured | **fails** |'),
  )
  assert.match(files.get('docs/charts/fleet.svg')!, />100 nodes<.*>0\.25x</s)
  assert.doesNotMatch(files.get('docs/charts/fleet.svg')!, />24 nodes</)
  assert.throws(() => record(3), /step form .* did not succeed/)
  assert.throws(() => record(3, formed, { step: 'form', failed: 'unhealthy' }), /step form .* did not succeed/)
  assert.throws(() => fleetResult('', { commit: '', date: '', machine: '' }), /not the output/)
})

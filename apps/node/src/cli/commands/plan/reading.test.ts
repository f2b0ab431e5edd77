/** The planner says how it has read an ambiguous unit, and flags override the machines of a saved plan. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { readAmount } from '@orbitkv/planner'
import { runInProcess } from '../../../in-process.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-plan-'))
after(() => rmSync(folder, { recursive: true }))
const workload = ['--keys', '1 billion', '--value-bytes', '1KB', '--operations-per-day', '20000/s']

async function plan(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runInProcess(['plan', ...args], { folder })
  assert.equal(code, 0, stderr)
  return stdout
}

test('a small b means bits in a bandwidth and bytes in a size, and a note says which', () => {
  for (const [text, unit, value, reading] of [
    ['1Gb/s', 'B/s', 125e6, 'bits'],
    ['100 Mb', 'B/s', 12.5e6, 'bits'],
    ['32Gb', 'B', 32e9, 'bytes'],
    ['1GB/s', 'B/s', 1e9, undefined],
    ['1Gbit/s', 'B/s', 125e6, undefined],
    ['1Gbps', 'B/s', 125e6, undefined],
    ['1GBps', 'B/s', 1e9, undefined],
  ] as const) {
    const amount = readAmount(text, unit)
    assert.ok('value' in amount, text)
    assert.deepEqual([amount.value, /read as (\w+)/.exec(amount.note ?? '')?.[1]], [value, reading], text)
  }
})

test('a unit that has two meanings is refused', () => {
  assert.match(JSON.stringify(readAmount('1gb/s', 'B/s')), /bits or bytes/)
  assert.match(JSON.stringify(readAmount('6M', 's')), /minutes or months/)
  assert.deepEqual(readAmount('6m', 's'), { value: 360 })
})

test('the report and the narrower views show that note', async () => {
  const args = [...workload, '--set', 'node.network_bandwidth=1Gb/s']
  assert.match(await plan(...args), /1Gb\/s is read as bits/)
  assert.match((await runInProcess(['plan', ...args, '--inputs'], { folder })).stderr, /1Gb\/s is read as bits/)
})

test('a saved plan takes another kind or backend as its original does, and keeps what the user has set', async () => {
  const original = [...workload, '--set', 'node.dollars_per_month=123']
  writeFileSync(join(folder, 'saved.toml'), await plan(...original, '--inputs'))
  const values = async (...args: string[]): Promise<string> => (await plan(...args, '--inputs')).replaceAll(/ #.*/g, '')
  for (const flags of [[], ['--node-kind', 'nvme-4c-32g'], ['--backend', 'lsm'], ['--backend', 'objects']])
    assert.equal(await values('saved.toml', ...flags), await values(...original, ...flags))
  assert.match(await plan('saved.toml', '--node-kind', 'nvme-4c-32g'), /saved\.toml overrides the value of nvme-4c-32g/)
})

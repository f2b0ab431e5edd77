/** A reader whose store is converted or replaced can no longer follow the writer. */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { convert, open } from './index.ts'

const changes: Record<string, (path: string) => unknown> = {
  converted: (path) => convert(path, { backend: 'lsm_tree', reserveBytes: 0 }),
  'converted with its id': (path) => convert(path, { backend: 'lsm_tree', reserveBytes: 0, keepId: true }),
  'replaced by a copy': (path) => {
    renameSync(path, `${path}.old`)
    cpSync(`${path}.old`, path, { recursive: true })
  },
}

// A reader of a table holds the store's lock, so nothing can convert that store.
const cases = [
  ['mmap', 'converted'],
  ['mmap', 'converted with its id'],
  ...(['mmap', 'lsm_tree', 'btree', 'rocksdb'] as const).map((backend) => [backend, 'replaced by a copy'] as const),
] as const

for (const [backend, name] of cases) {
  test(`a reader reports that its ${backend} store was ${name}`, { skip: process.platform === 'win32' }, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'orbit-'))
    t.after(() => rmSync(folder, { recursive: true }))
    const writer = await open(join(folder, 'data'), { backend, reserveBytes: 0 })
    await writer.put('a', '1')
    await writer.close()
    const clock = new SimulatedClock()
    const reader = await open(writer.path, { readOnly: true, clock })
    t.after(() => reader.close())
    clock.advance(1100)
    assert.deepEqual(reader.health, { status: 'ok', reason: '' })
    await changes[name](writer.path)
    // The directory is looked up at most every 10 ms of real time.
    await realClock.sleep(20)
    clock.advance(2200)
    assert.equal(reader.health.status, 'failed')
    for (const read of [() => reader.get('a'), () => [...reader.range()], () => reader.keyspace('k').get('a')])
      assert.throws(read, { code: 'open.detached' })
    await reader.close()
  })
}

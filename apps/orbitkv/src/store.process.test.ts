/**
 * Tests values from another JavaScript realm (a `vm` context), and that the process stays alive for awaited operations
 * that only a timer can complete.
 */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { runInNewContext } from 'node:vm'
import { utf8 } from '@orbitkv/codecs'
import { read, storeTest } from './store-suite.ts'

storeTest('bytes, dates and promises of another realm are recognised', async ({ store, clock }) => {
  const key: Uint8Array = runInNewContext('Uint8Array.of(97)')
  await store.put(key, key)
  assert.equal(read(store, key), 'a')
  assert.equal((await store.getManyAsync([key]))[0]?.[0], 97)
  assert.equal(store.get('a', { at: runInNewContext(`new Date(${clock.now()})`) })?.[0], 97)
  const merged = store.keyspace('k', { key: utf8, value: utf8 }).merge('a', runInNewContext('async () => "x"'))
  await assert.rejects(merged, { code: 'store.bad_argument' })
})

const programs = {
  'a transaction queued behind one that never ends': `
    const contend = (onRetry, attempts = 0) => store.transact(async (tx) => {
      tx.get('key')
      await (attempts++ === 0 ? store.put('key', 'other') : onRetry)
      tx.put('key', 'mine')
    })
    void contend(new Promise(() => {}))
    await contend()`,
  'an index build that waits for disk space': `
    const options = { key: utf8, value: utf8 }
    await store.keyspace('k', options).put('a', 'b'.repeat(7000))
    disk.fail({ operation: 'write', error: 'full', pathEnd: '.log' })
    await store.keyspace('k', { ...options, indexes: { all: { by: (value) => value } } }).index('all').ready()`,
}

for (const [name, program] of Object.entries(programs)) {
  test(`the process stays alive for ${name}`, async () => {
    const source = `
      import { utf8 } from '@orbitkv/codecs'
      import { SimulatedDisk } from '@orbitkv/runtime/simulated'
      import { open } from './index.ts'
      const disk = new SimulatedDisk()
      const store = await open('/store', { disk, zeroAheadBytes: 4096 })
      ${program}
      process.stdout.write('done')`
    const args = ['--conditions=orbit-source', '--input-type=module', '--eval', source]
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname })
    assert.equal(stdout, 'done')
  })
}

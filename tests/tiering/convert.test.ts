/** Converting a store that has warm files and cold values. */

import assert from 'node:assert/strict'
import { cpSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import type { Engine } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { comfortBytes, MemoryDisk, realClock, realDisk } from '@orbitkv/runtime'
import { type Backend, convert, removeWarmFiles, tiersOf } from 'orbitkv'
import { orbit, preferThisProcess } from '../support/orbit.ts'
import { assertWhole, directories, fill, keyCount, keyOf, openTiered, smallFiles, valueOf } from './stores.ts'

preferThisProcess()

async function tieredStore(t: TestContext, backend: Backend, tiers: readonly ('warm' | 'cold')[]) {
  const { root, data, warmDirectory, coldTarget } = directories(t)
  const store = await openTiered(data, { warmDirectory, coldTarget }, { backend })
  await fill(store)
  for (const tier of tiers) await tiersOf(store).move(tier)
  await store.close()
  assert.equal(readdirSync(warmDirectory).length, 1)
  return { root, data, warmDirectory, coldTarget }
}

async function assertWholeAt(path: string): Promise<void> {
  const store = await openTiered(path, undefined)
  await assertWhole(store).finally(() => store.close())
}

for (const [from, backend] of [
  ['mmap', 'lsm_tree'],
  ['lsm_tree', 'btree'],
] as const) {
  test(`${from} to ${backend}: cold values are fetched, and the warm files are removed`, async (t) => {
    const { data, warmDirectory, coldTarget } = await tieredStore(t, from, ['cold', 'warm'])
    const options = { ...smallFiles, backend }
    await assert.rejects(convert(data, options), { code: 'engine.cold_failed', message: /cold_bucket/ })
    await assert.rejects(convert(data, { ...options, tiering: { coldTarget: `${coldTarget}-other` } }), {
      code: 'engine.cold_failed',
    })
    await convert(data, { ...options, tiering: { coldTarget } })
    assert.deepEqual(readdirSync(warmDirectory), [])
    await assertWholeAt(data)
  })
}

test("converting or removing a copy keeps the original's warm files", async (t) => {
  const { root, data, warmDirectory } = await tieredStore(t, 'mmap', ['warm'])
  const copy = join(root, 'copy')
  cpSync(data, copy, { recursive: true })
  await removeWarmFiles(realDisk(), copy, warmDirectory)
  await convert(copy, { ...smallFiles, backend: 'lsm_tree', tiering: { warmDirectory } })
  await assertWholeAt(data)
})

test('the command warns of a backend without tiers', async (t) => {
  const { root, data, warmDirectory } = await tieredStore(t, 'mmap', ['warm'])
  writeFileSync(join(root, 'orbit.toml'), `[data_tiering]\nwarm_directory = ${JSON.stringify(warmDirectory)}\n`)
  const { code, stderr } = await orbit(['convert', '--data', data, '--to', 'btree'], { folder: root })
  assert.equal(code, 0)
  assert.match(stderr, /btree has no tiers/)
  await assertWholeAt(data)
})

test('a store that is larger than memory is read in the order of its files, and a lost record is noticed', async (t) => {
  const { data, warmDirectory, coldTarget } = await tieredStore(t, 'mmap', ['cold', 'warm'])
  const store = await openTiered(data, { warmDirectory, coldTarget })
  for (let index = 0; index < keyCount; index += 3) await store.put(keyOf(index), valueOf(index))
  await store.close()
  const engine = await openLogEngine('/other', { disk: new MemoryDisk() })
  const scanFiles = t.mock.method(Object.getPrototypeOf(engine) as Required<Engine>, 'scanFiles')
  await engine.close()
  t.mock.method(process, 'constrainedMemory', () => 64 * KiB)
  while (comfortBytes() > 64 * KiB) await realClock.sleep(50)

  const options = { ...smallFiles, backend: 'lsm_tree', tiering: { coldTarget } } as const
  scanFiles.mock.mockImplementationOnce(() => () => undefined)
  await assert.rejects(convert(data, options), { code: 'convert.mismatch', message: /records, not/ })
  scanFiles.mock.resetCalls()
  await convert(data, options)
  assert.notEqual(scanFiles.mock.calls[0]?.result, undefined)
  await assertWholeAt(data)
})

/** The size of a shard on a table backend. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { putChange } from '@orbitkv/engine'
import { lsmTable } from '@orbitkv/engine-lsm'
import { openTableEngine } from '@orbitkv/engine-table'
import { realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { estimateBytes, SizeCheck } from './size.ts'

test('named keyspaces count towards the size', async () => {
  const options = {
    disk: new SimulatedDisk(),
    backend: 'lsm_tree',
    openTable: lsmTable({}),
    config: { reserveBytes: 0 },
  }
  const engine = await openTableEngine('/data', options)
  const store = new EngineStore(engine, { path: '/data', clock: realClock, config: storeConfig.parse({}) })
  const [named, random] = [store.owner.keyspaces.create('named', 'utf8'), new Random(1)]
  store.owner.write(
    Array.from({ length: 200 }, (_, i) => putChange(named, encodeText(`key${i}`), random.bytes(1 * KiB))),
  )
  await store.compact()
  const check = new SizeCheck(store, 100 * KiB)
  for (let steps = 0; steps < 10; steps++) await check.step()
  assert.ok(check.bytes > 100 * KiB, `${check.bytes} bytes counted`)
  assert.ok(estimateBytes(store) > 190 * KiB, `${estimateBytes(store)} bytes estimated`)
  await store.close()
})

/** `trySync` syncs on the event loop only when few bytes are waiting to be synced. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { putChange } from '@orbitkv/engine'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const key = new Uint8Array(8)

test('trySync declines after a large write, whether of records or of zero fill', async () => {
  const disk = new SimulatedDisk()
  disk.syncsInline = true
  const config = { segmentBytes: 8 * MiB, zeroAheadBytes: 4 * MiB, reserveBytes: 0 }
  const engine = await openLogEngine('/store', { disk, config })
  const append = (bytes: number): number =>
    engine.append({
      changes: [putChange(0, key, new Uint8Array(bytes))],
      revision: engine.appendedRevision + 1,
      time: 0,
    })

  append(10)
  assert.equal(engine.trySync(), undefined, 'the first record caused a zero fill')
  assert.equal(await engine.sync(), 1)
  append(10)
  assert.equal(engine.trySync(), 2)
  append(600 * KiB)
  assert.equal(engine.trySync(), undefined, 'the record is large')
  assert.equal(await engine.sync(), 3)
  append(10)
  assert.equal(engine.trySync(), 4)
  await engine.close()
})

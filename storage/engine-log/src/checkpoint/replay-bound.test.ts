/** Counts the records that a kill would leave to replay, at every batch of a writer that never pauses. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { putChange } from '@orbitkv/engine'
import { type Clock, realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { closeCrashed } from '../crashed-engine-suite.ts'
import { openLogEngine } from '../open.ts'
import { VersionIndex } from '../versions/version-index.ts'

const batchKeys = 200
const config = { segmentBytes: 1 * MiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, checkpointBytes: 64 * KiB }
const loads = [
  { name: 'new keys with small values', keysMax: Number.POSITIVE_INFINITY, valueBytes: 1, shareMax: 0.25 },
  { name: 'new keys with values of 100 bytes', keysMax: Number.POSITIVE_INFINITY, valueBytes: 100, shareMax: 0.25 },
  { name: 'overwrites with small values', keysMax: 15_000, valueBytes: 1, shareMax: 0.9 },
]

/** Every time slice is over at once, as on a slow machine, and every sleep lasts for one turn. */
function slowClock(): Clock {
  let nowMs = 0
  return { ...realClock, monotonic: () => (nowMs += 1000), sleep: () => realClock.turn() }
}

for (const { name, keysMax, valueBytes, shareMax } of loads) {
  test(`opening replays at most ${shareMax} records for each key after ${name}`, async (t) => {
    const disk = new SimulatedDisk()
    const writer = await openLogEngine('/store', { disk, clock: slowClock(), config })
    const value = new Uint8Array(valueBytes)
    let [written, uncovered] = [0, 0]
    while (written < 40_000) {
      const keys = Array.from({ length: batchKeys }, () => `key:${Math.imul(written++ % keysMax, 0x9e3779b1) >>> 0}`)
      const changes = keys.map((key) => putChange(0, encodeText(key), value))
      writer.append({ changes, revision: written / batchKeys, time: 0 })
      writer.publish(writer.write())
      while (!writer.retain(writer.publishedRevision) && writer.stats().details.checkpointing === false);
      await realClock.turn()
      uncovered = written - batchKeys * Number(writer.stats().details.checkpointPosition)
      assert.ok(written < 20_000 || uncovered <= shareMax * Math.min(written, keysMax), `${uncovered} of ${written}`)
    }
    assert.ok(
      Number(writer.stats().details.checkpoints) <= 20,
      'the checkpoints are not written more often than that needs',
    )
    disk.kill()
    await closeCrashed(writer)

    const applied = t.mock.method(VersionIndex.prototype, 'applyRecord')
    const engine = await openLogEngine('/store', { disk, config })
    assert.ok(applied.mock.callCount() <= uncovered, `${applied.mock.callCount()} records were replayed`)
    assert.equal(engine.count(0, {}), Math.min(written, keysMax))
    engine.validate()
    await engine.close()
  })
}

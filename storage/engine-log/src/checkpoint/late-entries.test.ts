/**
 * A checkpoint must include keys that are deleted while it is being written, because the log may later be truncated to
 * a point before those deletes.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { deleteChange, deleteRangeChange, putChange } from '@orbitkv/engine'
import { realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const keyOf = (i: number): Uint8Array => encodeText(String(1000 + i))
const put = (i: number) => putChange(0, keyOf(i), new Uint8Array(100))

for (const pointIndex of [true, false]) {
  test(`deletes during a checkpoint can be truncated after it, pointIndex ${pointIndex}`, async () => {
    const config = {
      segmentBytes: 256 * KiB,
      zeroAheadBytes: 4 * KiB,
      reserveBytes: 0,
      checkpointBytes: 64 * KiB,
      pointIndex,
    }
    const disk = new SimulatedDisk()
    const late = [put(1), deleteChange(0, keyOf(1)), deleteRangeChange(0, keyOf(500), keyOf(2000)), put(600)]
    const pause = async (): Promise<void> => {
      if (engine.stats().details.checkpointing !== true) return
      for (const change of late.splice(0))
        engine.append({ changes: [change], revision: engine.appendedRevision + 1, time: 0 })
    }
    let engine = await openLogEngine('/store', { disk, config, clock: { ...realClock, turn: pause, sleep: pause } })
    engine.publish(engine.append({ changes: Array.from({ length: 1000 }, (_, i) => put(i)), revision: 1, time: 0 }))
    // Wait for the checkpoint that this batch triggered.
    await engine.verify()
    assert.deepEqual([engine.stats().details.checkpoints, engine.appendedRevision], [1, 5])
    await engine.truncateAfter(1)
    await engine.close()

    engine = await openLogEngine('/store', { disk, config })
    assert.equal(engine.stats().details.openedFromCheckpoint, true)
    assert.equal([...engine.range(0, {})].length, 1000)
    engine.validate()
    await engine.close()
  })
}

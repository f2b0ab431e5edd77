/** A compaction that has verified a segment's image never copies from its file instead, which may be damaged. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { copyValue, putChange } from '@orbitkv/engine'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'
import { slicingClock } from '../upkeep-suite.ts'

const config = {
  segmentBytes: 64 * KiB,
  zeroAheadBytes: 32 * KiB,
  imageBytesMax: 128 * KiB,
  reserveBytes: 0,
  directCommits: 'on',
} as const
const valueAt = (revision: number) => new Uint8Array(4 * KiB).fill(revision)

test('whenever new segments crowd out the image, no damaged value gets a new checksum', async () => {
  for (let crowdedAt = 1, pauses = 1; crowdedAt <= pauses; crowdedAt++) {
    const disk = new SimulatedDisk()
    const engine = await openLogEngine('/store', { disk, clock: slicingClock(), config })
    const write = async (batches: number): Promise<void> => {
      for (let left = batches; left > 0; left--) {
        const revision = engine.appendedRevision + 1
        engine.append({ changes: [putChange(0, Uint8Array.of(revision), valueAt(revision))], revision, time: 0 })
        engine.publish(await engine.sync())
        engine.retain(revision)
      }
    }
    await write(20)
    const hold = await engine.holdFiles!()
    await hold.release()
    const file = disk.open(hold.files[0].path, 'write')
    const bytes = Buffer.alloc(file.size())
    file.read(bytes, 0, bytes.length, 0)
    file.write(Uint8Array.of(0), 0, 1, bytes.indexOf(valueAt(5)) + 200)
    file.close()
    pauses = 0
    await engine.compact('all', async () => (++pauses === crowdedAt ? write(60) : undefined))
    assert.deepEqual(copyValue(engine.get(0, Uint8Array.of(5), 0, 1)!), valueAt(5))
    await engine.close()
  }
})

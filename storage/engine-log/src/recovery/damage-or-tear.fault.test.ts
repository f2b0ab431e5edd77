/** After a crash, no record of a clean end exists. Damage must still be told from a torn tail wherever there is evidence. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { putChange } from '@orbitkv/engine'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { closeCrashed } from '../crashed-engine-suite.ts'
import { openLogEngine } from '../open.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
const segmentOf = (path: string, number: number): string => `${path}/log-00/000000000${number}.log`

/** Syncs three batches, one to a segment, and crashes. */
async function writeAndCrash(disk: SimulatedDisk, path: string): Promise<void> {
  const engine = await openLogEngine(path, { disk, config })
  for (const revision of [1, 2, 3]) {
    engine.append({ changes: [putChange(0, encodeText('key'), encodeText(path.padEnd(10 * KiB)))], revision, time: 0 })
    engine.publish(await engine.sync())
  }
  disk.kill()
  await closeCrashed(engine)
  // Closing has recorded the end of the log, which a process that dies does not.
  await disk.discard(`${path}/log-00/durable`)
}

const harms: Readonly<Record<string, (disk: SimulatedDisk) => unknown>> = {
  'an unreadable last batch': (disk) => disk.spoil(segmentOf('/store', 3), 4 * KiB),
  'a bad batch that only a later segment shows to have been synced': (disk) =>
    disk.flipBit(segmentOf('/store', 2), KiB, 0),
  async 'a segment of another store with the right positions'(disk) {
    await writeAndCrash(disk, '/other')
    await disk.replace(segmentOf('/other', 3), segmentOf('/store', 3))
  },
}

for (const [name, harm] of Object.entries(harms)) {
  test(`${name} is damage`, async () => {
    const disk = new SimulatedDisk()
    await writeAndCrash(disk, '/store')
    await harm(disk)
    const engine = await openLogEngine('/store', { disk, config })
    assert.equal(engine.health?.status, 'damaged')
    assert.ok(disk.exists(segmentOf('/store', 3)))
    await engine.close()
  })
}

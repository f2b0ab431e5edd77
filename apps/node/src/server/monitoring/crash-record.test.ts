/** The record by which a single server counts its crashes. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { minute } from '@orbitkv/base'
import { writeFileSynced } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { CrashRecord } from './crash-record.ts'

const golden = readFileSync(new URL('../../../../../fixtures/running-v1/running', import.meta.url))

async function machineWith(bytes: Uint8Array) {
  const [disk, clock] = [new SimulatedDisk(), new SimulatedClock()]
  disk.makeDirectory('/data')
  await writeFileSynced(disk, '/data/running', bytes)
  return { disk, clock, start: () => CrashRecord.open(disk, '/data', clock) }
}

test('the golden file holds two crashes, and a third is a loop until they are 10 minutes old', async () => {
  const { clock, start } = await machineWith(golden)
  const record = await start()
  assert.equal(record.isLooping, true)
  await clock.advance(10 * minute)
  assert.equal(record.isLooping, false)
})

test('a clean stop or a damaged file restarts the count', async () => {
  const stopped = await machineWith(golden)
  await (await stopped.start()).remove()
  assert.equal((await stopped.start()).isLooping, false)
  const damaged = await machineWith(golden.subarray(0, 20))
  assert.equal((await damaged.start()).isLooping, false)
})

test('a full disk does not keep the server from starting', async () => {
  const { disk, start } = await machineWith(golden)
  disk.fail({ operation: 'write', error: 'full' })
  assert.equal((await start()).isLooping, true)
})

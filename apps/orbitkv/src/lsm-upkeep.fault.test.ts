/** The table engine over the LSM tree: what its upkeep reads and flushes, counted on a simulated disk. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyValue, type Engine, type OpenTable, putChange } from '@orbitkv/engine'
import { lsmTable } from '@orbitkv/engine-lsm'
import { openTableEngine } from '@orbitkv/engine-table'
import { realClock } from '@orbitkv/runtime'
import { type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { open as openStore } from './index.ts'

const keysPerBatch = 100
const keyOf = (number: number): Uint8Array => encodeText(`key${(number * 7919) % 100_003}`)
const valueOf = (number: number): string => String(number).padEnd(1000)
const flushesOf = (engine: Engine): number => Number(engine.stats().details.flushes)

/** As with the defaults, a memtable fills shortly before a checkpoint is due. */
function open(disk: SimulatedDisk, storedBytesMax = 0): Promise<Engine> {
  const openTable = lsmTable({ lsmMemtableBytes: 3 * MiB, lsmCompression: 'none' })
  const config = { checkpointBytes: 3.5 * MiB, segmentBytes: 256 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
  return openTableEngine('/store', { disk, backend: 'lsm_tree', openTable, config: { ...config, storedBytesMax } })
}

async function insert(engine: Engine, keys: number): Promise<void> {
  for (let from = 0; from < keys; from += keysPerBatch) {
    const numbers = Array.from({ length: keysPerBatch }, (_, i) => from + i)
    const changes = numbers.map((number) => putChange(0, keyOf(number), encodeText(valueOf(number))))
    engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
    engine.publish(await engine.sync())
    await realClock.turn()
  }
  while (engine.stats().details.isCompacting) await realClock.turn()
}

test('checkpoints and reclaiming the log use the flushes of full memtables, and a power cut then loses nothing', async () => {
  const disk = simulatedServerDisk()
  const engine = await open(disk)
  await insert(engine, 7500)
  assert.equal(flushesOf(engine), 2)
  engine.retain(engine.publishedRevision)
  assert.ok((await engine.compact('garbage')) > 4 * MiB)
  assert.equal(flushesOf(engine), 2)
  disk.crash()
  await engine.close().catch(() => {})

  const recovered = await open(disk)
  assert.equal(recovered.count(0, {}), 7500)
  for (let number = 0; number < 7500; number += 7) {
    const key = keyOf(number)
    assert.equal(decodeText(copyValue(recovered.get(0, key, 0, key.length)!)), valueOf(number))
  }
  assert.ok((await recovered.compact('garbage')) > 1 * MiB, 'the rest of the log is reclaimed after a flush')
  await recovered.close()
})

test('verify reads the table once', async () => {
  const disk = simulatedServerDisk()
  const engine = await open(disk)
  await insert(engine, 7500)
  disk.readsAreResident = false
  const before = disk.counts.readBytes
  const { faults, bytesChecked } = await engine.verify()
  assert.deepEqual(faults, [])
  assert.ok(disk.counts.readBytes - before < 1.1 * bytesChecked, `${disk.counts.readBytes - before} of ${bytesChecked}`)
  await engine.close()
})

test('unsynced writers wait for a table that is behind, so that their changes do not fill memory', async () => {
  let behind: PromiseWithResolvers<void> | undefined = Promise.withResolvers()
  const table: OpenTable = async (context) => Object.assign(await lsmTable()(context), { ready: () => behind?.promise })
  const options = { backend: 'lsm_tree', durability: 'none', segmentBytes: 8 * MiB } as const
  const store = await openStore('/store', { ...options, disk: simulatedServerDisk(), table })
  let written = 0
  const writing = (async () => {
    for (; written < 16; written++) await store.put(keyOf(written), new Uint8Array(256 * KiB))
  })()
  for (let turn = 0; turn < 50; turn++) await realClock.turn()
  assert.equal(written, 7)
  behind.resolve()
  behind = undefined
  await writing
  await store.close()
})

test('the free part of a quota excludes what the memtable will flush', async (t) => {
  const engine = await open(simulatedServerDisk(), 8 * MiB)
  t.after(() => engine.close())
  await insert(engine, 2000)
  assert.equal(flushesOf(engine), 0)
  const before = engine.space!().freeBytes
  await engine.compact('all')
  assert.ok(flushesOf(engine) > 0)
  const takenBytes = before - engine.space!().freeBytes
  assert.ok(takenBytes < MiB / 2, `the flush took ${takenBytes} bytes that were reported as free`)
})

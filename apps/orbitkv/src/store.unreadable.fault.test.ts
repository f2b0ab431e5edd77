/**
 * Each block of a small store becomes unreadable in turn. That must cost what zeros in the same block cost: reads give the
 * right value or `engine.corrupt`, `verify` finds the same files damaged, and `repair` saves the same keys.
 */

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { readWhole } from '@orbitkv/log'
import { realDisk } from '@orbitkv/runtime'
import { SimulatedClock, type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { open, repairStore, type Store, verifyStore } from './index.ts'
import { entriesOf, read, smallSegments, storeTest } from './store-suite.ts'

type Backend = 'mmap' | 'lsm_tree'
type Model = Map<string, string | undefined>

const blockBytes = 4 * KiB
const logSettings = { ...smallSegments, checkpointBytes: 16 * KiB }

function optionsOf(disk: SimulatedDisk) {
  return { ...logSettings, imageBytesMax: 0, lsmCompression: 'none', disk, clock: new SimulatedClock() } as const
}

function filesOf(disk: SimulatedDisk, path: string): string[] {
  try {
    return disk.list(path).flatMap((name) => filesOf(disk, `${path}/${name}`))
  } catch {
    return [path]
  }
}

/** Returns the files of a closed store with compacted data, overwritten values and a log. */
async function build(backend: Backend, seed: number, model: Model): Promise<Map<string, Uint8Array>> {
  const disk = simulatedServerDisk()
  const random = new Random(seed)
  const store = await open('/store', { ...optionsOf(disk), backend })
  for (let write = 0; write < 150; write++) {
    const key = `key-${random.below(60)}`
    const value = random.chance(8) ? undefined : String(write).padEnd(random.chance(30) ? 6000 : 400, '.')
    model.set(key, value)
    await (value === undefined ? store.delete(key) : store.put(key, value))
    if (write === 80) await store.compact()
  }
  await store.close()
  const contentsOf = (path: string): Uint8Array => {
    const { bytes, size } = readWhole(disk, path)
    return bytes.subarray(0, size)
  }
  return new Map(filesOf(disk, '/store').map((path) => [path, contentsOf(path)]))
}

function diskWith(files: Map<string, Uint8Array>): SimulatedDisk {
  const disk = simulatedServerDisk()
  for (const [path, bytes] of files) {
    disk.makeDirectory(path.slice(0, path.lastIndexOf('/')))
    const file = disk.open(path, 'create')
    file.write(bytes, 0, bytes.length, 0)
    file.close()
  }
  return disk
}

/** Returns the keys that cannot be read. */
function failedReads(store: Store, model: Model): string[] {
  return [...model.keys()].filter((key) => {
    try {
      assert.equal(read(store, key), model.get(key), key)
      return false
    } catch (error) {
      if (!hasCode(error, 'engine.corrupt')) throw error
      assert.equal(store.health.status, 'damaged')
      return true
    }
  })
}

async function outcomeOf(disk: SimulatedDisk, model: Model) {
  const { faults } = await verifyStore('/store', optionsOf(disk))
  const { isWritten } = await repairStore('/store', { disk, target: '/repaired', config: logSettings })
  const use = async <Result>(path: string, look: (store: Store) => Result): Promise<Result> => {
    const store = await open(path, optionsOf(disk))
    try {
      return look(store)
    } finally {
      await store.close()
    }
  }
  return {
    damagedFiles: [...new Set(faults.map(({ file }) => file))],
    saved: isWritten ? await use('/repaired', (store) => entriesOf(store)) : 'all',
    failed: await use('/store', (store) => failedReads(store, model)).catch((error: unknown) => {
      if (!hasCode(error, 'engine.corrupt')) throw error
      return 'opening'
    }),
  }
}

for (const backend of ['mmap', 'lsm_tree'] as const) {
  for (const seed of seedsFor(`unreadable-${backend}`, { kept: [], fresh: 1 })) {
    test(`${backend}: an unreadable block costs what a zeroed one does, seed ${seed}`, async () => {
      const model: Model = new Map()
      const files = await build(backend, seed, model)
      let damaged = 0
      for (const [path, { length }] of files) {
        for (let offset = 0; offset < length; offset += blockBytes) {
          const spoiled = diskWith(files)
          const zeroed = diskWith(files)
          spoiled.spoil(path, offset)
          zeroed.zeroRange(path, offset, blockBytes)
          const place = `${path} at ${offset}`
          const outcome = await outcomeOf(spoiled, model).catch((cause) => assert.fail(new Error(place, { cause })))
          assert.deepEqual({ place, ...outcome }, { place, ...(await outcomeOf(zeroed, model)) })
          damaged += outcome.damagedFiles.length
        }
      }
      assert.ok(damaged >= 8, `${damaged} blocks mattered`)
    })
  }
}

const lacksMappings = (realDisk().kind !== 'native' || process.platform !== 'linux') && 'it needs the addon on Linux'

test('files that another program cuts short give errors, and no signal', { skip: lacksMappings }, async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'orbit-cut-'))
  t.after(() => rmSync(path, { recursive: true }))
  const store = await open(path, {
    segmentBytes: 256 * KiB,
    zeroAheadBytes: 256 * KiB,
    imageBytesMax: 0,
    durability: 'none',
  })
  const model: Model = new Map(
    Array.from({ length: 60 }, (_, index) => [`key-${index}`, String(index).padEnd(9000, '.')]),
  )
  for (const [key, value] of model) await store.put(key, value!)
  await store.put('small', 'v')
  assert.deepEqual(failedReads(store, model), [])
  // The first ten records stay whole. The header of the eleventh does too, but not its value.
  truncateSync(`${path}/log-00/0000000001.log`, 23 * blockBytes)
  assert.deepEqual(failedReads(store, model), [...model.keys()].slice(10, 28))
  // A small write goes through a mapping of the active segment.
  truncateSync(`${path}/log-00/0000000003.log`, 0)
  await store.put('small', 'w')
  assert.ok(readFileSync(`${path}/log-00/0000000003.log`).includes('smallw'))
  await store.close()
})

test('a cut at any byte of a record that was read before gives an error', { skip: lacksMappings }, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-cut-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const model: Model = new Map([
    ['before', 'ends with zeros\0\0'],
    ['victim', 'value'],
    ['after', 'v'],
  ])
  for (let lostBytes = 1; lostBytes <= 37; lostBytes += 3) {
    const path = join(folder, String(lostBytes))
    const store = await open(path, { ...smallSegments, imageBytesMax: 0, durability: 'none' })
    for (const [key, value] of model) await store.put(key, value!)
    await store.put('starts the next segment', new Uint8Array(smallSegments.segmentBytes))
    assert.deepEqual(failedReads(store, model), [])
    const file = `${path}/log-00/0000000001.log`
    truncateSync(file, readFileSync(file).indexOf('victimvalue') + 'victimvalue'.length - lostBytes)
    assert.deepEqual(failedReads(store, model), ['victim', 'after'], `${lostBytes} bytes`)
    await store.close()
  }
})

describe('a block that becomes unreadable', () => {
  const valueOf = (index: number): string => `value-${index}-`.padEnd(1000, '.')

  /** Fills several segments, and reads every key, so that each record counts as verified. */
  async function filled(): Promise<{ disk: SimulatedDisk; store: Store; model: Model }> {
    const disk = simulatedServerDisk()
    const store = await open('/store', { ...optionsOf(disk), directCommits: 'off' })
    const model: Model = new Map(Array.from({ length: 60 }, (_, index) => [`key-${index}`, valueOf(index)]))
    for (const [key, value] of model) await store.put(key, value!)
    assert.deepEqual(failedReads(store, model), [])
    return { disk, store, model }
  }

  for (const harm of ['spoil', 'cut'] as const) {
    test(`by a ${harm} fails the reads of its verified records, a backup and compaction, and nothing else`, async () => {
      const { disk, store, model } = await filled()
      disk[harm]('/store/log-00/0000000001.log', 3 * blockBytes)
      const failed = failedReads(store, model)
      assert.ok(failed.length >= 3 && failed.length <= 5, failed.join())
      assert.throws(() => entriesOf(store), { code: 'engine.corrupt' })
      await assert.rejects(store.compact(), { code: 'engine.corrupt' })
      await assert.rejects(store.backup('/backup'))
      assert.deepEqual(failedReads(store, model), failed)
      await store.put('new', 'v')
      await store.close()
    })
  }

  storeTest('is not taken for a torn tail after a crash, which would discard acknowledged writes', async (setup) => {
    await setup.store.put('first', valueOf(1).repeat(5))
    await setup.store.put('acknowledged', valueOf(2).repeat(5))
    setup.disk.crash()
    setup.disk.spoil('/store/log-00/0000000001.log', 2 * blockBytes)
    const store = await setup.open()
    assert.match(store.health.reason, /cannot read/)
    assert.throws(() => store.get('acknowledged'), { code: 'engine.corrupt' })
    await store.close()
  })

  storeTest(
    'in the unused end of the log is dropped by the next opening',
    async (setup) => {
      await setup.store.put('first', 'v')
      setup.disk.crash({ mode: 'keep-all' })
      setup.disk.spoil('/store/log-00/0000000001.log', 2 * blockBytes)
      const store = await setup.open()
      for (let index = 0; index < 12; index++) await store.put(`key-${index}`, valueOf(index), { durability: 'none' })
      assert.equal(store.health.status, 'ok')
    },
    { settings: { zeroAheadBytes: 16 * KiB } },
  )
})

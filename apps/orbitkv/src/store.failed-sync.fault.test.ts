/**
 * Each sync of a store's life fails in turn, as it does on Linux: the pages stay readable and are never written. Whatever
 * the next process reads or acknowledges must survive a power loss.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, OrbitError } from '@orbitkv/base'
import { diskErrors } from '@orbitkv/runtime'
import { SimulatedClock, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { type OpenOptions, open, repairStore, type Store } from './index.ts'
import { entriesOf, read, smallSegments } from './store-suite.ts'

/** `npm run test:all` fails every sync, and `npm test` every third. */
const step = process.env.TEST_SEEDS === 'new' ? 1 : 3
const path = '/srv/data/store'
const valueOf = (round: number): string => String(round).padEnd(5 * KiB, '.')

function machine(settings: OpenOptions) {
  const disk = simulatedServerDisk()
  const options = { ...smallSegments, historyRevisionsMax: 1, ...settings }
  let lives = 0
  /** Opens the store as a new process. The background work of earlier ones can no longer reach the disk. */
  const start = (): Promise<Store> => {
    const life = ++lives
    const own = new Proxy(disk, {
      get(_, name) {
        if (life < lives) throw diskErrors.closed({ path })
        const member = Reflect.get(disk, name)
        return typeof member === 'function' ? member.bind(disk) : member
      },
    })
    return open(path, { ...options, disk: own, clock: new SimulatedClock() })
  }
  return { disk, open: start }
}

/** Creates, fills, compacts, closes and reopens a store. Records the round of each key's last acknowledged write. */
async function live(openStore: () => Promise<Store>, acknowledged: Map<string, number>): Promise<void> {
  let store = await openStore()
  for (let round = 0; round < 12; round++) {
    // The unsynced writes make some syncs span two segments.
    await store.put(`unsynced-${round % 2}`, valueOf(round), { durability: 'none' })
    await store.put(`key-${round % 3}`, valueOf(round))
    acknowledged.set(`key-${round % 3}`, round)
    // This one follows a sync in the same segment, so it can be a direct write.
    await store.put('small', String(round))
    acknowledged.set('small', round)
    if (round % 4 === 3) await store.compact({ keepHistory: false })
    if (round === 8) store = await store.close().then(openStore)
  }
  await store.close()
}

for (const backend of ['mmap', 'lsm_tree'] as const) {
  for (const failing of ['sync', 'direct write', 'syncDirectory'] as const) {
    const operation = failing === 'direct write' ? 'sync' : failing
    test(`${backend}: what is read after any failed ${failing} and a restart survives a power loss`, async () => {
      const settings = {
        backend,
        checkpointBytes: 16 * KiB,
        directCommits: failing === operation ? 'off' : 'on',
      } as const
      const sound = machine(settings)
      await live(sound.open, new Map())
      const count = sound.disk.counts[operation === 'sync' ? 'syncs' : 'directorySyncs']
      assert.ok(count > 20)
      assert.equal(sound.disk.counts.directWrites > 3, failing === 'direct write')
      for (let nth = 1; nth <= count; nth += step) {
        const { disk, open } = machine(settings)
        const acknowledged = new Map<string, number>()
        disk.fail({ operation, nth, error: 'failed' })
        await live(open, acknowledged).catch((error) => assert.ok(error instanceof OrbitError, error))
        disk.kill()
        disk.clearFaults()

        const restarted = await open()
        if (nth % 2 === 0) await restarted.put('later', 'v')
        const shown = entriesOf(restarted)
        disk.crash({ mode: nth % 5 === 0 ? 'random' : 'drop-all' })

        const store = await open()
        const when = `after failure ${nth}`
        assert.deepEqual(store.health, { status: 'ok', reason: '' }, when)
        assert.deepEqual(entriesOf(store), shown, when)
        for (const [key, round] of acknowledged) assert.ok(Number.parseInt(read(store, key)!, 10) >= round, when)
        assert.deepEqual((await store.verify()).faults, [], when)
        await store.close()
      }
    })
  }

  test(`${backend}: opening rewrites only what no sync is known to have covered`, async () => {
    const { disk, open } = machine({ backend })
    const store = await open()
    for (let round = 0; round < 40; round++) await store.put(`key-${round}`, valueOf(round))
    disk.kill()
    disk.counts.writtenBytes = 0
    await open()
    assert.ok(disk.counts.writtenBytes > 5 * KiB && disk.counts.writtenBytes < 10 * KiB, `${disk.counts.writtenBytes}`)
  })

  test(`${backend}: pages that are evicted during recovery are not made durable as holes`, async () => {
    const { disk, open } = machine({ backend })
    const store = await open()
    await store.put('kept', 'v')
    for (let round = 0; round < 8; round++) await store.put(`key-${round}`, valueOf(round), { durability: 'none' })
    disk.fail({ operation: 'sync', error: 'failed' })
    await assert.rejects(store.flush(), { code: 'engine.poisoned' })
    disk.kill()

    // Recovery has read and mapped the first segment by the time it opens the second.
    const openFile = disk.open.bind(disk)
    disk.open = (name, mode) => {
      if (name.endsWith('2.log') && mode === 'write') disk.evict()
      return openFile(name, mode)
    }
    await assert.rejects(open(), { code: 'disk.failed', message: /open the store again/ })
    const reopened = await open()
    assert.equal(reopened.health.status, 'ok')
    assert.deepEqual(entriesOf(reopened), [['kept', 'v']])
  })
}

test('the watermarks of batches that a repair has moved do not hide a later failed sync', async () => {
  const disk = simulatedServerDisk()
  const options = { ...smallSegments, segmentBytes: 128 * KiB, checkpointBytes: 0, disk, clock: new SimulatedClock() }
  const damaged = await open('/damaged', options)
  for (const key of ['lost', 'kept']) await damaged.put(key, key === 'lost' ? 'v'.repeat(40 * KiB) : 'v')
  await damaged.close()
  disk.flipBit('/damaged/log-00/0000000001.log', 20 * KiB, 0)
  await repairStore('/damaged', { disk, target: '/repaired' })

  const repaired = await open('/repaired', options)
  disk.fail({ operation: 'sync', error: 'failed' })
  await assert.rejects(repaired.put('failed', valueOf(1)), { code: 'engine.poisoned' })
  disk.kill()
  const shown = entriesOf(await open('/repaired', options))
  disk.crash({ mode: 'drop-all' })
  assert.deepEqual([shown.length, entriesOf(await open('/repaired', options))], [2, shown])
})

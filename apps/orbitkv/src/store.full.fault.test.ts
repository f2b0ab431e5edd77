/** A disk that is full or busy although the log's space was allocated. Writes are refused or wait, and then resume. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { eitherDisk, SimulatedClock, SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { open, type Store } from './index.ts'
import { read, type Setup, smallSegments, stateOf, storeTest, turn } from './store-suite.ts'

const roomyBytes = 2 ** 30

/** Another program takes all free space. */
function fill(disk: SimulatedDisk): void {
  disk.copiesOnWrite = true
  disk.capacityBytes -= disk.freeBytes('/')
}

async function passTime({ clock }: Pick<Setup, 'clock'>, ms: number): Promise<void> {
  await turn()
  await clock.advanceAwaiting(ms)
}

for (const backend of ['mmap', 'lsm_tree'] as const) {
  describe(`a full copy-on-write disk under ${backend}`, () => {
    storeTest(
      'spends the reserve on the write in flight and on deletes, and takes puts again once there is room',
      async ({ store, disk }) => {
        await store.put('old', 'v')
        fill(disk)
        await store.put('in flight', 'v')
        await assert.rejects(store.put('refused', 'v'), { code: 'engine.full' })
        assert.equal(await store.delete('old'), true)
        disk.capacityBytes = roomyBytes
        await store.put('later', 'v')
        assert.deepEqual(
          ['old', 'in flight', 'refused', 'later'].map((key) => read(store, key)),
          [undefined, 'v', undefined, 'v'],
        )
        assert.equal(store.health.status, 'ok')
      },
      { settings: { backend, reserveBytes: 64 * KiB } },
    )

    storeTest(
      'without a reserve, a write waits for a while, is then told that it is pending, and commits later',
      async (setup) => {
        const { store, disk } = setup
        await store.put('old', 'v')
        fill(disk)
        const pending = store.put('pending', 'v')
        const rejected = assert.rejects(pending, { code: 'store.stalled' })
        await passTime(setup, 1000)
        assert.equal(await stateOf(pending), 'pending')
        await assert.rejects(store.put('refused', 'v'), { code: 'engine.full' })
        await passTime(setup, 2000)
        await rejected
        assert.deepEqual([read(store, 'old'), read(store, 'pending')], ['v', undefined])
        disk.capacityBytes = roomyBytes
        await passTime(setup, 200)
        assert.deepEqual([read(store, 'pending'), read(store, 'refused')], ['v', undefined])
        await store.put('later', 'v')
      },
      { settings: { backend } },
    )

    storeTest(
      'opens after a crash, serves reads, and takes writes once there is room',
      async (setup) => {
        const { disk } = setup
        await setup.store.put('old', 'v')
        disk.crash()
        fill(disk)
        assert.equal(read(await setup.open(), 'old'), 'v')
        const store = await setup.reopen()
        await assert.rejects(store.put('refused', 'v'), { code: 'engine.full' })
        disk.capacityBytes = roomyBytes
        await store.put('later', 'v')
        disk.crash({ mode: 'drop-all' })
        assert.equal(read(await setup.open(), 'later'), 'v')
      },
      { settings: { backend } },
    )
  })

  test(`${backend}: no acknowledged write is lost, and no refused one appears, as the disk refuses at random`, async () => {
    for (const seed of seedsFor(`late-enospc-${backend}`, { kept: [], fresh: 15 })) {
      await refuseAtRandom(seed, backend).catch((error: unknown) => {
        throw new Error(`seed ${seed} (ORBIT_SEED=${seed} runs it alone)`, { cause: error })
      })
    }
  })
}

storeTest(
  'a busy disk moves a segment from direct writes to the page cache, and says so',
  async ({ store, disk }) => {
    await store.put('first', 'v')
    const { directWrites } = disk.counts
    disk.fail({ operation: 'write', error: 'busy', pathEnd: '.log' })
    await store.put('second', 'v')
    assert.equal(disk.counts.directWrites, directWrites + 1)
    assert.match(String(store.stats().details.directCommitsProblem), /takes no writes/)
  },
  { settings: { directCommits: 'on' } },
)

test('a store with a torn tail opens for reads on a disk whose syncs find it full', async () => {
  for (const disk of [new SimulatedDisk(), simulatedServerDisk()]) {
    const start = (): Promise<Store> => open('/store', { ...smallSegments, disk, clock: new SimulatedClock() })
    await (await start()).put('old', 'v')
    disk.crash()
    const segment = disk.open('/store/log-00/0000000001.log', 'write')
    segment.write(new Uint8Array(64).fill(7), 0, 64, segment.size() - 64)
    await segment.sync()
    segment.close()
    disk.fail({ operation: 'sync', error: 'full', pathEnd: '.log', lasting: true })
    const store = await start()
    assert.equal(read(store, 'old'), 'v')
    disk.clearFaults()
    await store.put('later', 'v')
    disk.crash({ mode: 'drop-all' })
    const recovered = await start()
    assert.deepEqual([read(recovered, 'old'), read(recovered, 'later')], ['v', 'v'])
    await recovered.close()
  }
})

test('a replica does not report a truncation as durable if the disk has refused it', async () => {
  const disk = simulatedServerDisk()
  const store = await open('/store', { ...smallSegments, disk, clock: new SimulatedClock(), replica: true })
  store.lead(1, { settle() {} })
  const lost = assert.rejects(store.put('uncommitted', 'v'), { code: 'store.leadership_lost' })
  await turn()
  await store.log.sync()
  store.follow()
  await lost
  disk.fail({ operation: 'truncate', error: 'full' })
  await assert.rejects(store.log.truncateAfter(store.log.committed), { code: 'engine.poisoned' })
  await Promise.allSettled([store.close()])
})

async function refuseAtRandom(seed: number, backend: 'mmap' | 'lsm_tree'): Promise<void> {
  const random = new Random(seed)
  const disk = eitherDisk({ seed })
  const clock = new SimulatedClock()
  disk.syncsInline = random.chance(2)
  const reserveBytes = random.pick([0, 32 * KiB])
  const directCommits = random.pick(['on', 'off'] as const)
  const start = (): Promise<Store> =>
    open('/store', { ...smallSegments, backend, reserveBytes, directCommits, disk, clock })
  const store = await start()
  const expected = new Map<string, string | undefined>()
  const writes: Promise<unknown>[] = []
  for (let step = 0; step < 80; step++) {
    const key = `key-${step}`
    const value = key.padEnd(random.below(3000), '.')
    const write = store.put(key, value, { durability: random.pick(['always', 'always', 'none'] as const) }).then(
      () => expected.set(key, value),
      (error: unknown) => expected.set(key, hasCode(error, 'store.stalled') ? value : undefined),
    )
    writes.push(write)
    if (random.chance(2)) await passTime({ clock }, random.pick([0, 0, 150, 1500]))
    if (random.chance(12)) fill(disk)
    if (random.chance(5)) disk.capacityBytes = roomyBytes
    const fault = { pathEnd: '.log', error: random.pick(['full', 'busy'] as const) }
    if (random.chance(4)) disk.fail({ ...fault, operation: random.pick(['sync', 'write'] as const), partialBytes: 99 })
  }
  disk.clearFaults()
  disk.capacityBytes = roomyBytes
  await passTime({ clock }, 1000)
  await Promise.all(writes)
  await store.put('last', 'v')
  assert.equal(store.health.status, 'ok')
  disk.crash({ mode: 'drop-all' })
  await Promise.allSettled([store.close()])
  const recovered = await start()
  for (const [key, value] of expected) assert.equal(read(recovered, key), value, key)
  assert.deepEqual((await recovered.verify()).faults, [])
  await recovered.close()
}

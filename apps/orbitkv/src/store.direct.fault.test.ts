/** Direct commits: when they are used, and what the file, the page cache and other readers see of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { readWhole } from '@orbitkv/log'
import { DiskMonitor } from '@orbitkv/runtime'
import { eitherDisk, SimulatedClock, type SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type OpenOptions, open } from './index.ts'
import { entriesOf, read, smallSegments } from './store-suite.ts'

const path = '/data/store'
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

function machine(settings: OpenOptions = {}, seed = 1) {
  const [disk, clock] = [eitherDisk({ seed }), new SimulatedClock()]
  const options = { ...smallSegments, directCommits: 'on', syncOnLoop: false, disk, clock, ...settings } as const
  return { disk, clock, open: (more: OpenOptions = {}) => open(path, { ...options, ...more }) }
}

/** Counts the calls that would block on a real disk because a direct write is running. */
function countWaits(disk: SimulatedDisk): { count: number } {
  const waits = { count: 0 }
  const openDirect = disk.openDirect.bind(disk)
  disk.openDirect = (path) => {
    const file = openDirect(path)
    let running = 0
    const blocking = (run: () => void): void => {
      waits.count += running
      run()
    }
    return {
      write(...args) {
        running++
        return file.write(...args).finally(() => running--)
      },
      wait: () => blocking(() => file.wait()),
      close: () => blocking(() => file.close()),
    }
  }
  return waits
}

test('a synced write is one direct write, unless the setting or the disk rules that out', async () => {
  for (const kind of ['on', 'off', 'unsupported'] as const) {
    const { disk, open } = machine({ directCommits: kind === 'off' ? 'off' : 'on' })
    if (kind === 'unsupported') Object.assign(disk, { openDirect: () => undefined })
    const store = await open()
    await store.put('first', 'v')
    Object.assign(disk.counts, { writes: 0, syncs: 0, directWrites: 0 })
    for (let i = 0; i < 10; i++) await store.put(`key-${i}`, 'v')
    const { writes, syncs, directWrites } = disk.counts
    assert.deepEqual([writes, syncs, directWrites], [10, 10, kind === 'on' ? 10 : 0], kind)
    await store.close()
  }
})

test('large commits write their bytes once, without zeros ahead of them', async () => {
  const { disk, open } = machine({ segmentBytes: 4096 * KiB, zeroAheadBytes: 4096 * KiB })
  const store = await open()
  await store.put('first', 'v'.repeat(100 * KiB))
  disk.counts.writtenBytes = 0
  for (let i = 0; i < 10; i++) await store.put(`key-${i}`, 'v'.repeat(100 * KiB))
  assert.ok(disk.counts.writtenBytes < 1100 * KiB, `${disk.counts.writtenBytes}`)
})

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`${backend}: nothing acknowledged is lost when direct, buffered and failing writes alternate`, async () => {
    let directWrites = 0
    for (const seed of seedsFor('direct-mixed', { kept: [], fresh: 60 }).flatMap((one) => [one, one + 1, one + 2])) {
      const random = new Random(seed)
      const { disk, open } = machine({ backend, imageBytesMax: random.pick([0, 64 * KiB]) }, seed)
      const store = await open({ syncOnLoop: random.chance(3) })
      const [synced, written] = [new Map<string, string>(), new Map<string, string>()]
      if (random.chance(2)) disk.fail({ operation: 'sync', nth: random.between(1, 40), error: 'failed' })
      for (let i = random.between(20, 120); i > 0 && store.health.status === 'ok'; i--) {
        const value = String(i).padEnd(random.chance(8) ? random.between(1, 9000) : 50, '.')
        const durability = random.chance(6) ? 'none' : 'always'
        const acknowledged = durability === 'none' ? written : synced
        store.put(`key-${i}`, value, { durability }).then(
          () => acknowledged.set(`key-${i}`, value),
          () => {},
        )
        if (random.chance(20)) store.verify().catch(() => {})
        for (let ticks = random.below(20); ticks > 0; ticks--) await undefined
      }
      const isPowerCut = random.chance(2)
      const expected = isPowerCut ? [...synced] : [...synced, ...written]
      if (isPowerCut) disk.crash()
      else disk.kill()
      await store.close().catch(() => {})
      disk.clearFaults()
      const reopened = await open()
      for (const [key, value] of expected) assert.equal(read(reopened, key), value, `${key}, seed ${seed}`)
      assert.deepEqual((await reopened.verify()).faults, [], `seed ${seed}`)
      await reopened.close()
      directWrites += disk.counts.directWrites
    }
    assert.ok(directWrites > 10)
  })

  test(`${backend}: the event loop never waits for a direct write that hangs`, async () => {
    for (const ending of ['completes', 'fails', 'power cut', 'kill'] as const) {
      const { disk, open } = machine({ backend })
      const waits = countWaits(disk)
      const store = await open()
      await store.put('first', 'v')
      disk.counts.directWrites = 0
      if (ending === 'fails') disk.fail({ operation: 'sync', pathEnd: '.log', error: 'failed' })
      const hold = disk.holdSyncs()
      const puts = [store.put('hung', 'v')]
      await turn()
      const value = 'v'.repeat(3 * KiB)
      // These need more space, and then several new segments.
      for (let i = 0; i < 20; i++) puts.push(store.put(`key-${i}`, value, { durability: i % 2 ? 'none' : 'always' }))
      const outcomes = Promise.allSettled([...puts, store.verify()])
      await turn()
      assert.deepEqual([disk.counts.directWrites, waits.count], [1, 0], ending)
      if (ending === 'power cut') disk.crash()
      if (ending === 'kill') disk.kill()
      hold.release()
      const acknowledged = (await outcomes).slice(0, -1).filter(({ status }) => status === 'fulfilled')
      assert.equal(acknowledged.length, ending === 'completes' ? puts.length : 0, ending)
      if (ending === 'completes') disk.crash()
      await store.close().catch(() => {})
      const reopened = await open()
      const keys = entriesOf(reopened).length
      assert.ok(keys >= 1 + acknowledged.length && keys <= 2 + acknowledged.length, `${ending}: ${keys} keys`)
      assert.deepEqual((await reopened.verify()).faults, [], ending)
    }
  })
}

test('writeLog makes a write survive a process crash while a direct write runs', async () => {
  const { disk, open } = machine()
  const store = await open()
  await store.put('first', 'v')
  const hold = disk.holdSyncs()
  const puts = [store.put('hung', 'v')]
  await turn()
  for (let i = 0; i < 10; i++) puts.push(store.put(`key-${i}`, 'v'.repeat(3 * KiB)))
  store.owner.writeLog()
  disk.kill()
  hold.release()
  await Promise.allSettled([...puts, store.close()])
  assert.equal(entriesOf(await open()).length, 12)
})

test('a stray write to a view does not reach the file when its block is written again', async () => {
  const { open } = machine()
  const store = await open()
  await store.put('kept', 'value')
  store.view('kept', (bytes) => void bytes.fill(0))
  await store.put('next', 'value')
  await store.close()
  assert.equal(read(await open({ checkpointBytes: 0 }), 'kept'), 'value')
})

test('damage to the last block of an opened log is never served, and the next write repairs it', async () => {
  for (const damage of ['flip', 'sector', 'flip and stray write'] as const) {
    const { disk, open } = machine({ checkpointBytes: 0 })
    const first = await open()
    await first.put('kept', 'value')
    await first.close()
    const store = await open()
    const file = `${path}/log-00/0000000001.log`
    const offset = Buffer.from(readWhole(disk, file).bytes).indexOf('value')
    if (damage === 'sector') disk.spoil(file, offset)
    else disk.flipBit(file, offset, 0)
    if (damage === 'flip and stray write') store.view('kept', (bytes) => void bytes.fill(1, offset, offset + 5))
    await store.put('next', 'value')
    if (damage === 'flip and stray write') {
      assert.throws(() => store.get('kept'), { code: 'engine.corrupt' })
      continue
    }
    assert.equal(read(store, 'kept'), 'value', damage)
    await store.close()
    assert.equal(read(await open(), 'kept'), 'value', damage)
  }
})

test('a live segment is read into the page cache before it loses its image', async () => {
  const { disk, open } = machine({ imageBytesMax: 0 })
  const store = await open()
  for (let i = 0; i < 14; i++) await store.put(`key-${i}`, 'v'.repeat(1 * KiB))
  disk.counts.readBytes = 0
  await store.put('next', 'v'.repeat(4 * KiB))
  await turn()
  assert.ok(disk.counts.readBytes > 14 * KiB && disk.counts.readBytes < 17 * KiB, `${disk.counts.readBytes}`)
  assert.equal(entriesOf(store).length, 15)
})

test('commits are buffered while a reader is registered', async () => {
  const { disk, clock, open } = machine()
  const store = await open()
  const opening = open({ readOnly: true })
  for (let step = 0; step < 10; step++) await turn().then(() => clock.advance(100))
  const reader = await opening
  await store.put('key', 'v')
  assert.deepEqual([disk.counts.directWrites, read(reader, 'key')], [0, 'v'])
  await reader.close()
  clock.advance(100)
  for (const key of ['a', 'b']) await store.put(key, 'v')
  assert.ok(disk.counts.directWrites > 0)
})

test('a reader that opens while a full segment awaits its write misses nothing', async () => {
  const { disk, clock, open } = machine()
  const store = await open()
  await store.put('first', 'v')
  const hold = disk.holdSyncs()
  const puts = [store.put('hung', 'v')]
  await turn()
  for (let i = 0; i < 10; i++) puts.push(store.put(`key-${i}`, 'v'.repeat(3 * KiB)))
  const opening = open({ readOnly: true })
  for (let step = 0; step < 10; step++) await turn().then(() => clock.advance(100))
  hold.release()
  const reader = await opening
  assert.equal(entriesOf(reader).length, 1)
  await Promise.all(puts)
  assert.equal(entriesOf(reader).length, 12)
})

test("the disk monitor sees a direct write's age and its failure", async () => {
  const { disk, clock, open } = machine()
  const monitor = new DiskMonitor({ clock })
  const store = await open({ disk: monitor.watch(disk, '/data') })
  const hold = disk.holdSyncs()
  disk.fail({ operation: 'write', pathEnd: '.log', error: 'failed' })
  await assert.rejects(
    Promise.all([
      store.put('key', 'v'),
      turn().then(() => {
        clock.advance(700)
        assert.deepEqual([disk.counts.directWrites, monitor.progress().pendingMs], [1, 700])
        hold.release()
      }),
    ]),
    { code: 'engine.poisoned' },
  )
  assert.deepEqual([monitor.progress().pendingMs, monitor.progress().errors], [0, 1])
})

/** The tree on a real disk with its worker, its costs as it ages, and its faults. `ORBIT_WRITE_GOLDEN=1` writes the fixture. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, cpSync, mkdtempSync, readdirSync, rmSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { KiB, Random } from '@orbitkv/base'
import { encodeText, largeBufferPlacement } from '@orbitkv/bytes'
import { loadCounts, retryCold, type TableReport } from '@orbitkv/engine'
import { makeDurableDirectory, realClock, realDisk, UpkeepJob } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { lsmTable } from './open.ts'
import { applyTo, get, type Operation, openTree, scan, sorted, untilIdle, write } from './tree-suite.ts'

const keyOf = (number: number) => `key:${String(number).padStart(7, '0')}`
const puts = (first: number, count: number, value = 'v'.repeat(50)): Operation[] =>
  Array.from({ length: count }, (_, i) => [keyOf(first + i), value])

const tmpfsType = 0x01021994
const cannotEvict =
  (process.platform !== 'linux' || realDisk().kind !== 'native' || statfsSync(tmpdir()).type === tmpfsType) &&
  'it needs the addon, and a Linux file system that can evict pages'

function temporary(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'orbit-lsm-'))
  t.after(() => rmSync(directory, { recursive: true, force: true }))
  return directory
}

test('a load that was started ahead spares a key its miss, and starts only once', { skip: cannotEvict }, async (t) => {
  const [disk, directory] = [realDisk(), temporary(t)]
  const tree = await openTree(disk, directory, { lsmMemtableBytes: 1024 * KiB, lsmCompression: 'none' })
  t.after(() => tree.close())
  write(tree, puts(0, 500, 'v'.repeat(1000)))
  await tree.flush()
  write(tree, puts(400, 1))
  get(tree, keyOf(0))
  for (const name of disk.list(directory).filter((one) => one.endsWith('.sst'))) {
    const file = disk.open(`${directory}/${name}`, 'read')
    await file.dropCached(0, file.size()).finally(() => file.close())
  }
  const startLoad = (number: number) => tree.startLoad!(encodeText(keyOf(number)), 0, keyOf(number).length)
  const loaded = startLoad(250)
  assert.ok(loaded !== undefined && startLoad(250) === loaded)
  assert.deepEqual([0, 400, 9999].map(startLoad), [undefined, undefined, undefined])
  await loaded
  assert.equal(
    retryCold(() => get(tree, keyOf(250))),
    'v'.repeat(1000),
  )
})

test('the blocks of compacted files leave the cache', async (t) => {
  const tree = await openTree(realDisk(), temporary(t), { lsmMemtableBytes: 256 * KiB, lsmCacheBytes: 4096 * KiB })
  const cacheBytes: number[] = []
  for (let round = 0; round < 20; round++) {
    write(tree, puts(0, 500))
    await untilIdle(tree)
    for (let number = 0; number < 500; number++) get(tree, keyOf(number))
    cacheBytes.push(Number(tree.stats().details.blockCacheBytes))
  }
  await tree.close()
  assert.ok(cacheBytes[0] > 0 && cacheBytes.at(-1)! <= 10 * cacheBytes[0], cacheBytes.join())
})

test('memory stays bounded while the event loop never turns', async (t) => {
  const directory = temporary(t)
  const tree = await openTree(realDisk(), directory, { lsmMemtableBytes: 256 * KiB })
  const random = new Random(1)
  const model = new Map<string, string>()
  for (let i = 0; i < 400; i++) {
    const batch = Array.from({ length: 100 }, (): Operation => [keyOf(random.below(30_000)), `${i}`.repeat(30)])
    write(tree, batch)
    applyTo(model, batch)
    assert.ok(Number(tree.stats().details.memtableBytes) <= 512 * KiB)
  }
  assert.ok(Number(tree.stats().details.flushes) > 10)
  assert.deepEqual(scan(tree), sorted(model))
  await tree.flush()
  await tree.close()
  const reopened = await openTree(realDisk(), directory)
  assert.deepEqual(scan(reopened), sorted(model))
  await reopened.close()
})

const cannotDiscard = (!largeBufferPlacement().isPossible || process.platform !== 'linux') && 'needs the addon on Linux'

test('closing frees the memtables without waiting for a garbage collection', { skip: cannotDiscard }, async () => {
  const tree = await openTree(new SimulatedDisk(), '/tree', { lsmMemtableBytes: 1024 * KiB })
  const putAndView = (key: string) => {
    write(tree, [[key, 'v'.repeat(256 * KiB)]])
    return tree.get(encodeText(key), 0, key.length) as Uint8Array
  }
  const inSpare = putAndView('a')
  await tree.flush()
  const inActive = putAndView('b')
  const middleBytes = () => [inSpare[128 * KiB], inActive[128 * KiB]]
  assert.deepEqual(middleBytes(), [0x76, 0x76])
  await tree.close()
  assert.deepEqual(middleBytes(), [0, 0], 'discarded pages read as zeros')
})

test('a tree reuses the memtables of closed trees, without their entries', async () => {
  const buffers = new Set<ArrayBufferLike>()
  for (let round = 0; round < 6; round++) {
    const tree = await openTree(new SimulatedDisk(), '/tree', { lsmMemtableBytes: 20 * KiB })
    write(tree, puts(round, 1))
    assert.deepEqual([scan(tree), get(tree, keyOf(round - 1))], [puts(round, 1), undefined])
    buffers.add(tree.get(encodeText(keyOf(round)), 0, keyOf(round).length)!.buffer)
    await tree.close()
  }
  assert.equal(buffers.size, 1)
})

test('a kill during flushes and compaction keeps every flushed batch whole', async (t) => {
  const directory = temporary(t)
  const program = `
    import { realDisk } from '@orbitkv/runtime'
    import { openTree, write } from ${JSON.stringify(import.meta.resolve('./tree-suite.ts'))}
    const tree = await openTree(realDisk(), process.argv[1])
    for (let round = 0; ; round++) {
      write(tree, Array.from({ length: 200 }, (_, i) => ['key' + ((round * 200 + i) % 2000), String(round).padEnd(60)]))
      if (round === 30) await tree.flush(), console.log('flushed')
    }`
  const child = spawn(
    process.execPath,
    ['--conditions=orbit-source', '--input-type=module', '-e', program, directory],
    {
      cwd: import.meta.dirname,
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  )
  const exited = once(child, 'exit')
  await Promise.race([once(child.stdout, 'data'), exited])
  await realClock.sleep(30)
  child.kill('SIGKILL')
  await exited
  const tree = await openTree(realDisk(), directory)
  const rounds = scan(tree).map(([, value]) => Number(value))
  const last = Math.max(...rounds)
  assert.ok(last >= 30)
  const expected = Array.from({ length: 2000 }, (_, i) => last - 9 + Math.floor(i / 200))
  assert.deepEqual(
    rounds.sort((a, b) => a - b),
    expected,
  )
  await tree.close()
})

test('a checkpoint survives compaction and opens with the state that it captured', async (t) => {
  const [directory, copy] = [temporary(t), temporary(t)]
  const tree = await openTree(realDisk(), directory)
  write(tree, puts(0, 500))
  const checkpoint = await tree.checkpoint()
  write(
    tree,
    puts(0, 500).map(([key]) => [key, undefined]),
  )
  await tree.compact()
  for (const { name, path } of checkpoint.files) copyFileSync(path, join(copy, name))
  await checkpoint.release()
  assert.deepEqual(readdirSync(directory), ['manifest', 'manifest.copy'])
  await tree.close()
  const restored = await openTree(realDisk(), copy)
  assert.deepEqual(scan(restored), puts(0, 500))
  await restored.close()
})

for (const lsmTuning of ['mixed', 'write_heavy', 'read_heavy'] as const) {
  test(`${lsmTuning}: space follows the live data through overwrites and deletes`, async () => {
    const tree = await openTree(new SimulatedDisk(), '/tree', { lsmTuning, lsmCompression: 'none' })
    const random = new Random(1)
    const liveBytes = 8000 * 65
    for (let i = 0; i < 600; i++) {
      write(
        tree,
        Array.from({ length: 50 }, () => puts(random.below(8000), 1)[0]!),
      )
      await (tree.ready?.() ?? realClock.turn())
    }
    await untilIdle(tree)
    assert.ok(
      tree.stats().diskBytes < (lsmTuning === 'write_heavy' ? 2.2 : 1.5) * liveBytes,
      JSON.stringify(tree.stats()),
    )
    for (let i = 0; i < 7900; i += 100)
      write(
        tree,
        puts(i, 100).map(([key]) => [key, undefined]),
      )
    await untilIdle(tree)
    assert.ok(tree.stats().diskBytes < liveBytes / 4, JSON.stringify(tree.stats()))
    await tree.close()
  })
}

test('twice as many runs wait for a merge while memtables fill quickly, and are merged after a pause', async () => {
  const [disk, clock] = [new SimulatedDisk(), new SimulatedClock()]
  disk.makeDirectory('/tree')
  const tree = await lsmTable({ lsmMemtableBytes: 16 * KiB, lsmCompression: 'none' })({
    disk,
    directory: '/tree',
    clock,
  })
  const youngRuns = () => String(tree.stats().details.runs).split('L0').length - 1
  for (const count of [4000, 100, 100, 100, 100, 100, 100, 100, 100]) {
    write(tree, puts(0, count))
    await untilIdle(tree)
  }
  assert.equal(youngRuns(), 7)
  await clock.advanceAwaiting(61_000)
  while (youngRuns() > 0) await clock.turn()
  await tree.close()
})

test('a section that is appended to and trimmed is written about once', async () => {
  const tree = await openTree(new SimulatedDisk(), '/tree', { lsmMemtableBytes: 64 * KiB, lsmCompression: 'none' })
  const value = 'v'.repeat(1000)
  for (let i = 0; i < 4000; i++) {
    const trimmed: Operation[] = i < 2000 ? [] : [[keyOf(i - 2000), undefined]]
    write(tree, [['a', `${i}`], [keyOf(i), value], ...trimmed, [`z${i % 7}`, `${i}`]])
    await tree.ready?.()
  }
  await untilIdle(tree)
  const { diskBytes, details } = tree.stats()
  assert.ok(Number(details.writtenBytes) < 1.8 * 4000 * 1000, JSON.stringify(details))
  assert.ok(diskBytes < 1.3 * 2000 * 1000, JSON.stringify(details))
  assert.deepEqual(scan(tree, { start: 'k', end: 'l' }), puts(2000, 2000, value))
  await tree.close()
})

test('compaction and verification read in large pieces, past the block cache and without blocking', async () => {
  const disk = new SimulatedDisk()
  const tree = await openTree(disk, '/tree', { lsmMemtableBytes: 4096 * KiB, lsmCompression: 'none' })
  for (const value of ['a', 'b']) {
    write(tree, puts(0, 2000, value.repeat(1000)))
    await tree.flush()
  }
  disk.readsAreResident = false
  const [readsBefore, blockedBefore] = [disk.counts.reads, loadCounts.blocked]
  await tree.compact()
  assert.equal((await tree.verify?.())?.recordsChecked, 2000)
  assert.ok(disk.counts.reads - readsBefore < 60, `${disk.counts.reads - readsBefore} reads for 6 MB`)
  assert.deepEqual([loadCounts.blocked, tree.stats().details.blockCacheBytes], [blockedBefore, 0])
  await tree.close()
})

test('verification counts the keys while it reads, unless the tree changes or is damaged', async () => {
  const disk = new SimulatedDisk()
  const tree = await openTree(disk, '/tree', { lsmMemtableBytes: 4096 * KiB, lsmCompression: 'none' })
  for (const batch of [puts(0, 2000, 'a'.repeat(1000)), puts(1000, 1500, 'b'.repeat(1000))]) {
    write(tree, batch)
    await untilIdle(tree)
  }
  write(tree, [
    ['a', ''],
    [keyOf(1), undefined],
  ])
  disk.readsAreResident = false
  const quiet: TableReport = await tree.verify!()
  assert.deepEqual([quiet.keyCounts?.[0x61], quiet.keyCounts?.[0x6b]], [1, 2499])
  const busy = await tree.verify!(async () => write(tree, puts(0, 1)))
  assert.deepEqual(busy, { ...quiet, keyCounts: undefined })

  const paths = disk.list('/tree').flatMap((name) => (name.endsWith('.sst') ? `/tree/${name}` : []))
  const damaged = [paths[0]!, paths.at(-1)!]
  for (const path of damaged) disk.flipBit(path, 10, 0)
  const { faults, keyCounts }: TableReport = await tree.verify!()
  assert.deepEqual([faults.map(({ file }) => file).sort(), keyCounts], [damaged, undefined])
  await tree.close()
})

test('indexes stay within their limit, and are read again when needed', async () => {
  const disk = new SimulatedDisk()
  const sizes = { lsmMemtableBytes: 16 * KiB, lsmCacheBytes: 64 * KiB, indexBytesMax: 1 * KiB, indexBytes: 0 }
  disk.makeDirectory('/tree')
  const open = lsmTable({ lsmMemtableBytes: 16 * KiB, lsmCompression: 'none' }, sizes)
  const tree = await open({ disk, directory: '/tree', clock: realClock })
  write(tree, puts(0, 4000))
  await untilIdle(tree)
  disk.readsAreResident = false
  for (let i = 0; i < 8000; i += 37) {
    assert.equal(await retryCold(() => get(tree, keyOf(i % 4000))), 'v'.repeat(50))
    assert.ok(sizes.indexBytes > 0 && sizes.indexBytes <= sizes.indexBytesMax)
  }
  assert.equal(tree.stats().details.fileIndexBytes, sizes.indexBytes)
  assert.deepEqual(scan(tree), puts(0, 4000))
  await tree.close()
})

test('a failed load is reported to the read that waited for it, and is tried again', async () => {
  const disk = new SimulatedDisk()
  const tree = await openTree(disk, '/tree')
  write(tree, puts(0, 100))
  await tree.flush()
  disk.readsAreResident = false
  disk.fail({ operation: 'read', error: 'failed' })
  await assert.rejects(async () => retryCold(() => get(tree, keyOf(1))), { code: 'disk.failed' })
  assert.equal(await retryCold(() => get(tree, keyOf(1))), 'v'.repeat(50))
  await tree.close()
})

for (const reverse of [false, true]) {
  test(`popping a queue from its ${reverse ? 'tail' : 'head'} does not rescan earlier deletes`, async () => {
    const tree = await openTree(new SimulatedDisk(), '/tree', { lsmMemtableBytes: 4096 * KiB })
    write(tree, puts(0, 2000))
    for (let i = 0; i < 2000; i++) {
      const key = scan(tree, { reverse, limit: 1 })[0]?.[0]
      assert.equal(key, keyOf(reverse ? 1999 - i : i))
      write(tree, [[key, undefined]])
    }
    assert.ok(Number(tree.stats().details.tombstonesSkipped) < 25 * 2000)
    write(tree, puts(1000, 1))
    assert.deepEqual(scan(tree, { reverse }), puts(1000, 1))
    await tree.close()
  })
}

test('Bloom filters avoid nearly all reads for absent keys, and LZ4 shrinks the files', async () => {
  const measure = async (settings: object) => {
    const tree = await openTree(new SimulatedDisk(), '/tree', settings)
    write(tree, puts(0, 3000))
    await tree.flush()
    for (let i = 0; i < 3000; i++) assert.equal(get(tree, `${keyOf(i)}x`), undefined)
    const { diskBytes, details } = tree.stats()
    await tree.close()
    return { diskBytes, blockReads: Number(details.blockCacheHits) + Number(details.blockCacheMisses) }
  }
  const [standard, plain] = [await measure({}), await measure({ lsmBloomFilter: false, lsmCompression: 'none' })]
  assert.ok(standard.blockReads < 60 && plain.blockReads > 2900)
  assert.ok((await measure({ lsmBloomBitsPerKey: 15 })).blockReads < standard.blockReads / 2)
  assert.ok(standard.diskBytes < plain.diskBytes / 3)
})

test('compression resumes after data that does not shrink', async () => {
  const tree = await openTree(new SimulatedDisk(), '/tree', { lsmMemtableBytes: 8192 * KiB })
  const random = new Random(1)
  const noise = Array.from(
    { length: 100 },
    (_, i): Operation => [keyOf(i), Buffer.from(random.bytes(1500)).toString('base64')],
  )
  write(tree, [...noise, ...puts(100, 1000, 'v'.repeat(1000))])
  await tree.flush()
  assert.ok(tree.stats().diskBytes < 350_000, `${tree.stats().diskBytes} bytes`)
  await tree.close()
})

test('a full disk refuses writes and loses nothing, and writes resume once there is space', async () => {
  const disk = new SimulatedDisk()
  const tree = await openTree(disk, '/tree')
  write(tree, puts(0, 100))
  disk.fail({ operation: 'write', error: 'full', lasting: true })
  await assert.rejects(tree.flush(), { code: 'engine.full' })
  write(tree, puts(100, 100))
  assert.throws(() => write(tree, puts(200, 150)), { code: 'engine.full' })
  await assert.rejects(tree.flush(), { code: 'engine.full' })
  assert.deepEqual(disk.list('/tree'), ['manifest', 'manifest.copy'])
  disk.clearFaults()
  await tree.flush()
  assert.deepEqual(scan(tree), puts(0, 200))
  await tree.close()
})

test('deletes shrink a memtable that did not fit on the disk', async () => {
  const tree = await openTree(new SimulatedDisk({ capacityBytes: 32 * KiB }), '/tree', {
    lsmMemtableBytes: 256 * KiB,
    lsmCompression: 'none',
  })
  write(tree, puts(0, 600))
  await assert.rejects(tree.flush(), { code: 'engine.full' })
  write(
    tree,
    puts(1, 599).map(([key]) => [key, undefined]),
  )
  await tree.flush()
  assert.deepEqual(scan(tree), puts(0, 1))
  await tree.close()
})

test('a compaction without space for its output is skipped and reported', async () => {
  const tree = await openTree(new SimulatedDisk({ capacityBytes: 64 * KiB }), '/tree', {
    lsmMemtableBytes: 256 * KiB,
    lsmCompression: 'none',
  })
  write(tree, puts(0, 600))
  assert.equal(await tree.compact(0), false)
  assert.equal(await tree.compact(0.75 * tree.stats().diskBytes), true)
  await tree.close()
})

test('a flipped bit anywhere is reported, and never returned as data', async () => {
  const disk = new SimulatedDisk()
  const tree = await openTree(disk, '/tree')
  write(tree, puts(0, 100))
  await tree.flush()
  await tree.close()
  for (const name of disk.list('/tree').filter((name) => name !== 'manifest.copy')) {
    const path = `/tree/${name}`
    for (let offset = disk.open(path, 'read').size() - 1; offset >= 0; offset -= 5) {
      disk.flipBit(path, offset, offset % 8)
      const read = async () => {
        const damaged = await openTree(disk, '/tree')
        assert.equal((await damaged.verify?.())?.faults[0]?.file, path)
        scan(damaged)
      }
      await assert.rejects(read, { code: 'engine.corrupt', message: new RegExp(name) })
      disk.flipBit(path, offset, offset % 8)
    }
  }
  disk.remove('/tree/manifest')
  await assert.rejects(openTree(disk, '/tree'), { code: 'engine.corrupt', message: /manifest.*missing/ })
  assert.equal(disk.list('/tree').length, 2)
})

test('the tree in fixtures/lsm-v1 opens', async (t) => {
  const fixture = fileURLToPath(new URL('../../../fixtures/lsm-v1', import.meta.url))
  const batches: Operation[][] = [
    puts(0, 1000),
    [
      [keyOf(7), undefined],
      [keyOf(8), ''],
    ],
  ]
  if (process.env.ORBIT_WRITE_GOLDEN === '1') {
    const tree = await openTree(realDisk(), fixture)
    for (const batch of batches) {
      write(tree, batch)
      await tree.flush()
    }
    await tree.close()
  }
  const directory = temporary(t)
  cpSync(fixture, directory, { recursive: true })
  const tree = await openTree(realDisk(), directory)
  const model = applyTo(new Map(), batches.flat())
  assert.deepEqual(scan(tree), sorted(model))
  for (const [key] of puts(0, 1000)) assert.equal(get(tree, key), model.get(key))
  await tree.close()
})

test('tombstones are flushed and merged in pieces that follow the bytes read', async (t) => {
  const [disk, clock] = [new SimulatedDisk(), new SimulatedClock()]
  await makeDurableDirectory(disk, '/tree')
  const tree = await lsmTable({ lsmMemtableBytes: 16_384 * KiB })({ disk, directory: '/tree', clock })
  t.after(() => tree.close())
  // Both memtables are left with bytes that read as negative offsets.
  for (const first of [0, 1000]) {
    write(tree, puts(first, 1000, 'é'.repeat(5000)))
    await tree.compact()
  }
  const { mock } = t.mock.method(UpkeepJob.prototype, 'rest')
  write(
    tree,
    puts(0, 2000).map(([key]) => [key, undefined]),
  )
  await tree.compact()
  assert.deepEqual(scan(tree), [])
  const pieces = mock.callCount()
  assert.ok(pieces >= 19 && pieces <= 90, `${pieces} pieces for 2,000 tombstones that hide 19 MiB`)
})

test('an idle compaction thread frees its garbage', async (t) => {
  const started = once(process, 'worker')
  const tree = await openTree(realDisk(), temporary(t), { lsmMemtableBytes: 8192 * KiB })
  t.after(() => tree.close())
  const externalBytes = async (): Promise<number> => {
    const [worker] = await started
    return (await worker.getHeapStatistics()).external_memory
  }
  // The statistics of an idle worker do not keep the process alive.
  const hold = setInterval(() => {}, 1000)
  t.after(() => clearInterval(hold))
  write(tree, puts(0, 1))
  await untilIdle(tree)
  const limitBytes = (await externalBytes()) + 2048 * KiB
  for (let round = 0; round < 50 && (await externalBytes()) < limitBytes + 2048 * KiB; round++) {
    write(tree, puts(0, 20_000))
    await untilIdle(tree)
  }
  for (let polls = 0; (await externalBytes()) > limitBytes; polls++) {
    assert.ok(polls < 600, 'the garbage stays')
    await realClock.sleep(100)
  }
})

/** Tests repairing damage anywhere in a replica's files by copying the affected data from another replica. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import { copyKey, copyValue, latest, putChange } from '@orbitkv/engine'
import { type ReplicaEngine, ship } from '@orbitkv/engine/suite'
import {
  type BatchCopy,
  batchHeader,
  batchHeaderBytes,
  copyBatch,
  findBatch,
  findRecords,
  findSortedDamage,
  logDirectoryOf,
  newBatchHead,
  patchLog,
  patchSorted,
  readWhole,
  runAtOnce,
  shardDirectoryOf,
  surveyLog,
} from '@orbitkv/log'
import { SimulatedClock, type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 0 }
const batchCount = 160

async function open(disk: SimulatedDisk, path: string) {
  const engine = await openLogEngine(path, { disk, clock: new SimulatedClock(), config, replica: true })
  return engine as typeof engine & ReplicaEngine
}

const contents = (engine: ReplicaEngine) =>
  Array.from(engine.range(0, { at: latest }), (record) => [copyKey(record), copyValue(record)])
const survey = (disk: SimulatedDisk, path: string) => runAtOnce(surveyLog(disk, path, 'all'))

/** Creates and closes two replicas, /a and /b, with the same committed batches in at least three segments each. */
async function twoReplicas() {
  const disk = simulatedServerDisk()
  const random = new Random(1)
  const [a, b] = [await open(disk, '/a'), await open(disk, '/b')]
  for (let index = 0; index < batchCount; index++) {
    if (index % 16 === 0) a.replication.startEpoch(index + 1)
    const changes = [0, 1].map((key) => putChange(0, Uint8Array.of(index, key), random.bytes(random.below(120))))
    a.append({ changes, revision: index + 1, time: index })
    ship(a, b)
  }
  const expected = contents(a)
  for (const engine of [a, b]) {
    engine.publish(await engine.sync())
    await engine.close()
  }
  const segments = (store: string) => [...new Set(survey(disk, store).runs.map(({ path }) => path))]
  assert.ok(segments('/a').length >= 3)
  const patch = async (store: string, peer: string) => {
    const theirs = survey(disk, peer)
    await patchLog(disk, survey(disk, store), async (position) => [copyBatch(disk, theirs, position) ?? []].flat())
  }
  const expectIntact = async (store: string, message: string) => {
    const engine = await open(disk, store)
    assert.deepEqual((await engine.verify()).faults, [], message)
    assert.deepEqual(contents(engine), expected, message)
    await engine.close()
  }
  return { disk, segments, patch, expectIntact }
}

test('a flipped bit is repaired in any field, padding or header, and in the zeros that end a segment', async () => {
  const { disk, segments, patch, expectIntact } = await twoReplicas()
  const { runs } = survey(disk, '/a')
  const places = [
    ...Array.from({ length: 240 }, (_, offset) => [segments('/a')[1], offset] as const),
    ...runs.flatMap(({ path, end }) => [[path, end - 1] as const]),
    ...runs
      .slice(0, -1)
      .filter(({ path, end }) => end < readWhole(disk, path).size)
      .map(({ path, end }) => [path, end] as const),
  ]
  for (const [path, offset] of places) {
    disk.flipBit(path, offset, offset % 8)
    const damaged = survey(disk, '/a')
    assert.equal(damaged.holes.length + damaged.badHeaders.size, 1, `${path} at ${offset}`)
    await patch('/a', '/b')
    const patched = survey(disk, '/a')
    assert.deepEqual([patched.holes, patched.badHeaders.size], [[], 0], `${path} at ${offset}`)
  }
  await expectIntact('/a', 'after all flips')
})

/**
 * Prepares to damage and repair batch 17 of /a, the last batch of epoch 1 (an epoch is one leader's term). The peer
 * that supplies the copy does not know that the batch has been committed.
 */
async function endOfEpoch() {
  const { disk, expectIntact } = await twoReplicas()
  const [{ path, seed, start, end }] = survey(disk, '/a').runs
  const { bytes } = readWhole(disk, path)
  const head = newBatchHead()
  for (let at = start; head.position !== 17; at = head.offset + head.batchBytes)
    assert.ok(findBatch(bytes, new Uint32Array(bytes.buffer), seed, at, end, head))
  const theirs = survey(disk, '/b')
  const copy: BatchCopy = { ...copyBatch(disk, theirs, 17)!, isCommitted: false }
  const flipAndPatch = async (offset: number, bit: number) => {
    disk.flipBit(path, head.offset + offset, bit)
    const damaged = survey(disk, '/a')
    const [{ after, epoch, next }] = damaged.holes
    assert.deepEqual([after, epoch, next?.epoch], [16, 1, 17])
    return patchLog(disk, damaged, async () => [copy])
  }
  const copied = { bytes: copy.bytes.subarray(-head.batchBytes), seed: theirs.runs[0].seed }
  return { copied, flipAndPatch, expectIntact }
}

test('the last batch of an epoch is repaired in any field of its header', async () => {
  const { flipAndPatch, expectIntact } = await endOfEpoch()
  for (let offset = 0; offset < batchHeaderBytes; offset++)
    assert.equal(await flipAndPatch(offset, offset % 8), 1, `byte ${offset}`)
  await expectIntact('/a', 'after all flips')
})

test('a batch of another epoch is refused, even if the damage makes the original look like it', async () => {
  const { copied, flipAndPatch } = await endOfEpoch()
  const { bytes, seed } = copied
  bytes[batchHeader.epoch] ^= 2
  const checksum = crc32c(seed, bytes, 8, bytes.length)
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(batchHeader.checksum, checksum, true)
  assert.equal(await flipAndPatch(batchHeader.epoch, 1), 0)
})

const losses: Readonly<Record<string, (disk: SimulatedDisk, segments: string[]) => void>> = {
  'a zeroed sector': (disk, [, second]) => disk.zeroRange(second, 1024, 512),
  'a truncated segment': (disk, [first]) => disk.cut(first, 2000),
  'a missing segment': (disk, [, second]) => disk.remove(second),
  'a truncated end': (disk, segments) => disk.cut(segments.at(-1)!, 200),
}
for (const [name, lose] of Object.entries(losses)) {
  test(`${name} is filled in`, async () => {
    const { disk, segments, patch, expectIntact } = await twoReplicas()
    lose(disk, segments('/a'))
    await patch('/a', '/b')
    await expectIntact('/a', name)
  })
}

const headerLosses: Readonly<Record<string, (disk: SimulatedDisk, path: string) => void>> = {
  'a zeroed magic number': (disk, path) => disk.zeroRange(path, 0, 8),
  'a zeroed header': (disk, path) => disk.zeroRange(path, 0, 64),
  'a zeroed first sector': (disk, path) => disk.zeroRange(path, 0, 512),
  'an unreadable first block': (disk, path) => disk.spoil(path, 0),
}
for (const [name, lose] of Object.entries(headerLosses)) {
  test(`${name} is restored in any segment, with its seed`, async () => {
    const { disk, segments, patch, expectIntact } = await twoReplicas()
    const { runs } = survey(disk, '/a')
    for (const path of segments('/a')) {
      lose(disk, path)
      for (let round = 0; round < 2; round++) await patch('/a', '/b')
      assert.deepEqual(survey(disk, '/a').runs, runs)
    }
    await expectIntact('/a', name)
  })
}

test('a segment that is wholly unreadable keeps its header, since the disk may read it again', async (t) => {
  const { disk, patch } = await twoReplicas()
  const [{ path, end }] = survey(disk, '/a').runs
  for (let offset = 0; offset < end; offset += 4 * KiB) disk.spoil(path, offset)
  const opened = t.mock.method(disk, 'open').mock
  await patch('/a', '/b')
  const modes = opened.calls.flatMap(({ arguments: [name, mode] }) => (name === path ? mode : []))
  assert.deepEqual([...new Set(modes)], ['read'])
})

test('batches of another segment do not give a lost header their seed, and nothing is overwritten', async () => {
  const { disk, segments, patch } = await twoReplicas()
  const [first, second] = segments('/a')
  const { bytes, size } = readWhole(disk, second)
  disk.cut(first, 0)
  const file = disk.open(first, 'write')
  file.write(bytes.fill(0, 0, 64), 0, size, 0)
  file.close()
  await patch('/a', '/b')
  assert.deepEqual(readWhole(disk, first).bytes, bytes)
})

test('two damaged logs repair each other, also within one batch', async () => {
  const { disk, segments, patch, expectIntact } = await twoReplicas()
  const [{ path, end }] = survey(disk, '/a').runs
  disk.flipBit(path, 300, 0)
  disk.flipBit(path, end - 1, 0)
  disk.flipBit(segments('/b')[0], end - 150, 0)
  disk.flipBit(segments('/b')[1], 300, 0)
  await patch('/a', '/b')
  await patch('/b', '/a')
  for (const store of ['/a', '/b']) await expectIntact(store, store)
})

test('a flipped bit anywhere in a sorted segment is repaired from a log or from another sorted segment', async () => {
  const { disk, expectIntact } = await twoReplicas()
  const compact = async (store: string) => {
    const engine = await open(disk, store)
    while (!engine.retain(engine.publishedRevision));
    await engine.compact('all')
    await engine.close()
  }
  await compact('/a')
  const path = `${shardDirectoryOf('/a')}/${disk.list(shardDirectoryOf('/a')).find((name) => name.endsWith('.sorted'))}`
  const { size } = readWhole(disk, path)
  for (const offsets of [
    Array.from({ length: 60 }, (_, index) => 3 * index),
    [64, 68, 72, 80, 90, size - 64, size - 1],
  ]) {
    for (const offset of offsets) {
      disk.flipBit(path, offset, offset % 8)
      const damage = runAtOnce(findSortedDamage(disk, '/a'))
      assert.equal(
        await patchSorted(disk, damage, runAtOnce(findRecords(disk, '/b', damage))),
        damage.length,
        `at ${offset}`,
      )
    }
    await expectIntact('/a', 'after the flips')
    await compact('/b')
  }
})

test('the end of a log is certain only if nothing suggests that it continued', async () => {
  const { disk } = await twoReplicas()
  for (const scope of ['tail', 'all'] as const) assert.equal(runAtOnce(surveyLog(disk, '/a', scope)).isEndCertain, true)
  const last = survey(disk, '/a').runs.at(-1)!
  disk.remove(last.path)
  assert.equal(survey(disk, '/a').isEndCertain, false, 'the commit mark is beyond it')
  disk.remove(`${logDirectoryOf('/a')}/committed`)
  assert.equal(survey(disk, '/a').isEndCertain, false, 'the durable watermark is beyond it')
  assert.equal(survey(disk, '/missing').isEndCertain, false)
})

test('an unreadable block makes the end of a log uncertain, unless a valid batch follows it', async () => {
  for (const [index, isEndCertain] of [
    [0, true],
    [-1, false],
  ] as const) {
    const { disk } = await twoReplicas()
    const { path, end } = survey(disk, '/a').runs.at(index)!
    // After a power cut, neither mark need cover the last batches.
    for (const name of ['committed', 'durable']) disk.remove(`${logDirectoryOf('/a')}/${name}`)
    for (let offset = 0; offset < end; offset += 4 * KiB) disk.spoil(path, offset)
    for (const scope of ['tail', 'all'] as const)
      assert.equal(runAtOnce(surveyLog(disk, '/a', scope)).isEndCertain, isEndCertain, `${scope} of ${path}`)
  }
})

test('a patch whose sync fails is made again, although the page cache would keep it', async () => {
  const { disk, segments, patch, expectIntact } = await twoReplicas()
  disk.flipBit(segments('/a')[0], 5000, 1)
  disk.fail({ operation: 'sync', error: 'failed' })
  await assert.rejects(patch('/a', '/b'), { code: 'disk.failed' })
  await patch('/a', '/b')
  disk.crash({ mode: 'drop-all' })
  await expectIntact('/a', 'after the second patch')
})

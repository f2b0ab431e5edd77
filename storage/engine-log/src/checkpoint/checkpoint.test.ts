/**
 * Tests checkpoints of large indexes that change while they are written, checkpoint scheduling, and how much of the
 * store is read on opening.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { type Change, copyKey, deleteChange, type Engine, putChange } from '@orbitkv/engine'
import { type Clock, realClock } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { closeCrashed } from '../crashed-engine-suite.ts'
import { openLogEngine } from '../open.ts'

type LogEngine = Engine & { validate(): void }

const config = { segmentBytes: 256 * KiB, zeroAheadBytes: 64 * KiB, reserveBytes: 0 }

/** A clock that makes background work yield at every opportunity, and calls `between` each time it does. */
function slicingClock(between: () => void = () => {}): Clock {
  let nowMs = 0
  const turn = async (): Promise<void> => {
    await undefined
    between()
  }
  return { ...realClock, monotonic: () => (nowMs += 1000), turn, sleep: turn }
}

function open(disk: SimulatedDisk, settings: object, clock = slicingClock()): Promise<LogEngine> {
  return openLogEngine('/store', { disk, clock, config: { ...config, ...settings } })
}

const shapes: Readonly<Record<string, (n: number, random: Random) => Uint8Array>> = {
  'in order': (n) => encodeText(`key ${String(n).padStart(9, '0')}`),
  random: (_, random) => random.bytes(8),
  'with long shared prefixes': (n, random) =>
    encodeText(`tenant ${random.below(4)}, a long name that many share: ${random.below(900)}:${n % 7}`),
  'of any length': (_, random) => random.bytes(random.below(40)),
}

const randomKeys = shapes.random as (n: number, random: Random) => Uint8Array

const hex = (key: Uint8Array): string => Buffer.from(key).toString('hex')

/** Applies batches of puts and deletes, and tracks the expected contents. */
class Writer {
  readonly present = new Map<string, number>()
  readonly #engine: Engine
  readonly #random: Random
  readonly #key: (n: number, random: Random) => Uint8Array
  #count = 0

  constructor(engine: Engine, random: Random, key: (n: number, random: Random) => Uint8Array) {
    this.#engine = engine
    this.#random = random
    this.#key = key
  }

  write(count: number): void {
    const engine = this.#engine
    const revision = engine.appendedRevision + 1
    const changes = new Map<string, Change>()
    const newest = [...this.present.keys()]
    for (let left = count; left > 0; left--) {
      const random = this.#random
      const isKnown = this.present.size > 0 && random.chance(3)
      const known = isKnown ? Buffer.from(newest.at(-1 - random.below(9)) ?? '', 'hex') : undefined
      const key = known ?? this.#key(this.#count++, random)
      const change = isKnown && random.chance(2) ? deleteChange(0, key) : putChange(0, key, random.bytes(5))
      changes.set(hex(key), change)
    }
    for (const [key, { kind }] of changes) {
      if (kind === 'put') this.present.set(key, revision)
      else this.present.delete(key)
    }
    engine.append({ changes: [...changes.values()], revision, time: 0 })
    engine.write()
    engine.publish(engine.appendedPosition)
  }
}

function assertSame(engine: LogEngine, present: ReadonlyMap<string, number>): void {
  engine.validate()
  const found = Array.from(engine.range(0, {}), (record) => [hex(copyKey(record)), record.revision] as const)
  assert.deepEqual(
    found,
    [...present].toSorted(([a], [b]) => (a < b ? -1 : 1)),
  )
}

describe('checkpoints', () => {
  for (const [name, key] of Object.entries(shapes)) {
    test(`keys ${name} survive a checkpoint taken during writes`, async () => {
      for (const seed of seedsFor('checkpoint-shapes', { kept: [1], fresh: 1 })) {
        const random = new Random(seed)
        const disk = new SimulatedDisk({ seed })
        let writer: Writer | undefined
        const clock = slicingClock(() => {
          const { checkpoints, checkpointing } = engine.stats().details
          if (checkpoints === 0 && checkpointing && random.chance(4)) writer?.write(random.between(1, 60))
        })
        const engine: LogEngine = await open(disk, { checkpointBytes: 512 * KiB }, clock)
        writer = new Writer(engine, random, key)
        while (engine.stats().details.checkpoints === 0) {
          if (!engine.stats().details.checkpointing) writer.write(500)
          await engine.sync()
        }
        writer.write(100)
        assertSame(engine, writer.present)
        await engine.sync()
        disk.crash({ mode: 'drop-all' })
        await closeCrashed(engine)
        const again = await open(disk, { checkpointBytes: 64 * MiB })
        const { details } = again.stats()
        assert.equal(details.openedFromCheckpoint, true, `seed ${seed}: ${details.openingProblem}`)
        assert.ok(Number(details.openingReplayedBytes) > 0)
        assertSame(again, writer.present)
        const more = new Writer(again, random, key)
        for (const [known, revision] of writer.present) more.present.set(known, revision)
        for (let left = 20; left > 0; left--) more.write(200)
        assertSame(again, more.present)
        await again.close()
      }
    })
  }

  test('after a large checkpoint the next one is delayed, and then starts without a further write', async () => {
    const timers = new SimulatedClock()
    const clock = { ...slicingClock(), after: timers.after.bind(timers) }
    const engine = await open(new SimulatedDisk(), { checkpointBytes: 1 * MiB, scrubBytesPerSecond: 0 }, clock)
    const random = new Random(1)
    /**
     * Puts `records` random keys, and returns the number of checkpoints written so far. It calls `verify` only to wait
     * for a running checkpoint to finish.
     */
    const checkpointsAfter = async (records: number, valueBytes: number): Promise<unknown> => {
      const value = new Uint8Array(valueBytes)
      const changes = Array.from({ length: records }, () => putChange(0, random.bytes(8), value))
      if (records > 0) engine.publish(engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 }))
      await engine.verify()
      return engine.stats().details.checkpoints
    }
    assert.equal(await checkpointsAfter(170_000, 0), 1)
    timers.advance(14_000)
    assert.equal(await checkpointsAfter(20, 1 * MiB), 1)
    timers.advance(1000)
    assert.equal(await checkpointsAfter(0, 0), 2)
    timers.advance(15_000)
    assert.equal(await checkpointsAfter(20, 1 * MiB), 3)
    assert.equal(await checkpointsAfter(20, 1 * MiB), 4, 'the store is now too large for the delay')
    await engine.close()
  })

  test('a checkpoint delayed after a large one still yields to compaction, however much was written', async () => {
    const timers = new SimulatedClock()
    const clock = { ...slicingClock(), after: timers.after.bind(timers) }
    const engine = await open(new SimulatedDisk(), { checkpointBytes: 5 * MiB, scrubBytesPerSecond: 0 }, clock)
    const random = new Random(1)
    const write = (changes: readonly Change[]): void => {
      engine.publish(engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 }))
      engine.retain(engine.publishedRevision)
    }
    write(Array.from({ length: 170_000 }, () => putChange(0, random.bytes(8), new Uint8Array(0))))
    await engine.verify()
    assert.equal(engine.stats().details.checkpoints, 1)
    // Compact every 20 writes to keep the store small. In a large store, checkpoints take priority over compaction and
    // would not yield to it.
    for (let i = 0; i < 80; i++) {
      if (i % 20 === 0) await engine.compact('all')
      write([putChange(0, encodeText('large'), new Uint8Array(1 * MiB))])
    }
    timers.advance(15_000)
    for (let i = 0; i < 20; i++) await clock.turn()
    assert.ok((await engine.compact('all')) > 0)
    assert.equal(engine.stats().details.checkpoints, 1)
    timers.advance(15_000)
    await engine.verify()
    assert.equal(engine.stats().details.checkpoints, 2, 'it is due again')
    await engine.close()
  })

  test('closing writes no checkpoint if there is little to replay', async () => {
    const disk = new SimulatedDisk()
    const engine = await open(disk, { checkpointBytes: 1 * MiB })
    new Writer(engine, new Random(1), randomKeys).write(1000)
    await engine.close()
    assert.ok(!disk.exists('/store/shard-000/checkpoint'))
  })

  test('closing writes a checkpoint if there is much to replay, and opening then replays nothing', async () => {
    const disk = new SimulatedDisk()
    const engine = await open(disk, { checkpointBytes: 64 * KiB })
    const writer = new Writer(engine, new Random(1), randomKeys)
    writer.write(1000)
    await engine.close()
    const again = await open(disk, { checkpointBytes: 64 * KiB })
    const { details, appendedPosition } = again.stats()
    assert.deepEqual(
      [details.openedFromCheckpoint, details.openingReplayedBytes, details.checkpointPosition],
      [true, 0, appendedPosition],
    )
    assertSame(again, writer.present)
    await again.close()
  })

  for (const pointIndex of [true, false]) {
    const kinds = pointIndex
      ? 'a checkpoint with a point index, in a store without one,'
      : 'a checkpoint without a point index, in a store with one,'
    test(`${kinds} is ignored, and the next checkpoint is used`, async () => {
      const disk = new SimulatedDisk()
      const engine = await open(disk, { checkpointBytes: 64 * KiB, pointIndex })
      const writer = new Writer(engine, new Random(1), randomKeys)
      writer.write(1000)
      await engine.close()
      for (const isUsed of [false, true]) {
        const again = await open(disk, { checkpointBytes: 64 * KiB, pointIndex: !pointIndex })
        assert.equal(again.stats().details.openedFromCheckpoint, isUsed)
        assertSame(again, writer.present)
        await again.close()
      }
    })
  }

  test('disabled checkpoints are neither written nor used', async () => {
    const disk = new SimulatedDisk()
    for (const checkpointBytes of [64 * KiB, 0]) {
      const engine = await open(disk, { checkpointBytes })
      assert.equal(engine.stats().details.openedFromCheckpoint, false)
      new Writer(engine, new Random(1), randomKeys).write(1000)
      await engine.close()
      assert.equal(engine.stats().details.checkpoints, checkpointBytes === 0 ? 0 : 1)
    }
  })

  test('progress counts only the bytes that are read', async () => {
    const disk = new SimulatedDisk()
    const settings = { ...config, checkpointBytes: 64 * KiB }
    const engine = await open(disk, settings)
    const writer = new Writer(engine, new Random(1), randomKeys)
    writer.write(1000)
    await engine.close()
    const again = await open(disk, { checkpointBytes: 64 * MiB })
    new Writer(again, new Random(2), randomKeys).write(100)
    await again.close()
    let [done, total] = [0, 0]
    const progress = (bytesDone: number, bytesTotal: number): void => {
      done = bytesDone
      total = bytesTotal
    }
    const last = await openLogEngine('/store', { disk, clock: slicingClock(), config: settings, progress })
    assert.ok(done > 0)
    assert.equal(done, total)
    assert.ok(done < last.stats().diskBytes)
    await last.close()
  })

  test('a checkpoint preserves the scrub times of its segments', async () => {
    const disk = new SimulatedDisk()
    let nowMs = 1000
    const clock = { ...slicingClock(), now: () => nowMs }
    const engine = await open(disk, { checkpointBytes: 64 * KiB, segmentBytes: 64 * KiB }, clock)
    const writer = new Writer(engine, new Random(1), randomKeys)
    for (let left = 4; left > 0; left--) writer.write(1000)
    await engine.close()
    nowMs = 9000
    const again = await open(disk, { checkpointBytes: 64 * KiB, segmentBytes: 64 * KiB }, clock)
    const { openedFromCheckpoint, scrubOldestAt } = again.stats().details
    assert.deepEqual([openedFromCheckpoint, scrubOldestAt], [true, 1000])
    await again.close()
  })

  test('a log scan reports damage in covered segments', async () => {
    const disk = new SimulatedDisk()
    const settings = { checkpointBytes: 64 * KiB, segmentBytes: 64 * KiB }
    const engine = await open(disk, settings)
    const writer = new Writer(engine, new Random(1), randomKeys)
    for (let left = 4; left > 0; left--) writer.write(1000)
    await engine.close()
    disk.zeroRange('/store/log-00/0000000001.log', 64, 64)
    const again = await open(disk, settings)
    assert.equal(again.stats().details.openedFromCheckpoint, true)
    assert.throws(() => [...again.changes(0)], { code: 'engine.corrupt' })
    await again.close()
  })

  /**
   * With these settings, the 400 KB that `overwrite` stores are many times `checkpointBytes`. The engine therefore
   * treats the store as slow to open, and gives checkpoints priority over compaction.
   */
  const small = { segmentBytes: 64 * KiB, checkpointBytes: 32 * KiB }

  /** Writes a batch of four puts. The first 100 batches create 400 keys, and later ones overwrite them at random. */
  function overwrite(engine: Engine, random: Random, valueBytes = 1000): void {
    const revision = engine.appendedRevision + 1
    const changes = Array.from({ length: 4 }, (_, i) => {
      const key = revision <= 100 ? 4 * revision + i : 4 + random.below(400)
      return putChange(0, encodeText(`key ${key}`), random.bytes(valueBytes))
    })
    engine.append({ changes, revision, time: 0 })
    engine.write()
    engine.publish(engine.appendedPosition)
    engine.retain(engine.publishedRevision)
  }

  test('a store that is slow to open always has a checkpoint under constant overwrites, and holds few old files', async () => {
    const engine = await open(new SimulatedDisk(), small)
    const random = new Random(1)
    const batches = 600
    for (let batch = 0; batch < batches; batch++) {
      overwrite(engine, random)
      await engine.compact('garbage')
      const { checkpointAt, pendingCompactionBytes } = engine.stats().details
      if (batch < 100) continue
      assert.ok(Number(checkpointAt) > 0, `after batch ${batch}`)
      assert.ok(Number(pendingCompactionBytes) <= engine.storedBytes * 1.5, 'no more than one pass is pending')
    }
    assert.ok(Number(engine.stats().details.compactions) > batches / 10, 'garbage is still reclaimed')
    engine.validate()
    await engine.close()
  })

  test('the checkpoint of a store that is slow to open keeps up with a fast writer', async () => {
    let nowMs = 0
    let batches = 0
    const random = new Random(1)
    let engine: LogEngine | undefined
    // A slice ends after one step unless it is extended, and a batch of 4 KB is written in each pause.
    const writing = slicingClock(() => {
      if (engine?.stats().details.checkpointing !== true) return
      overwrite(engine, random)
      batches++
    })
    engine = await open(new SimulatedDisk(), small, { ...writing, monotonic: () => (nowMs += 0.3) })
    while (engine.storedBytes < 600 * KiB) overwrite(engine, random)
    await engine.verify()
    const { checkpointBytes } = engine.stats().details
    assert.ok(
      batches > 0 && batches * 4 * KiB <= 2.5 * Number(checkpointBytes),
      `${batches} batches, ${checkpointBytes} bytes`,
    )
    await engine.close()
  })

  test('with small values, an aged checkpoint partly counts as garbage until compaction removes it', async () => {
    const engine = await open(new SimulatedDisk(), { ...small, checkpointBytes: 72 * KiB })
    const random = new Random(1)
    const counted = (): number => engine.reclaimableBytes - Number(engine.stats().details.reclaimableBytes)
    for (let left = 130; left > 0; left--) overwrite(engine, random, 100)
    // `verify` waits for the running checkpoint to finish.
    await engine.verify()
    const checkpointBytes = Number(engine.stats().details.checkpointBytes)
    assert.ok(checkpointBytes > 0)
    assert.equal(counted(), 0)
    for (let left = 10; left > 0; left--) overwrite(engine, random, 100)
    assert.ok(counted() > 0 && counted() < checkpointBytes, `${counted()} of ${checkpointBytes} bytes`)
    await engine.compact('all')
    assert.equal(counted(), 0)
    await engine.close()
  })

  test('compaction is not deferred for a checkpoint after a write has found the disk full', async () => {
    const engine = await open(new SimulatedDisk(), { ...small, storedBytesMax: 800 * KiB })
    const random = new Random(1)
    const fill = (): void => {
      for (;;) overwrite(engine, random)
    }
    assert.throws(fill, { code: 'engine.store_full' })
    await engine.verify()
    assert.ok(Number(engine.stats().details.checkpointAt) > 0, 'the checkpoint was written earlier')
    assert.ok((await engine.compact('garbage')) > 0)
    overwrite(engine, random)
    await engine.close()
  })

  test('a checkpoint waits until its position is published, and is abandoned if it never is', async () => {
    const disk = new SimulatedDisk()
    const engine = await open(disk, { checkpointBytes: 16 * KiB })
    for (let i = 1; i < 400; i++) {
      engine.append({ changes: [putChange(0, encodeText(`key ${i}`), new Uint8Array(100))], revision: i, time: 0 })
    }
    await engine.sync()
    assert.ok((await engine.verify()).faults.length === 0, 'verify waits for the checkpoint')
    assert.equal(engine.stats().details.checkpoints, 0)
    assert.deepEqual(
      disk.list('/store/shard-000').filter((name) => name.startsWith('checkpoint')),
      [],
    )
    await engine.truncateAfter(0)
    assert.equal(engine.stats().keysIndexed, 0)
    await engine.close()
  })

  test('a checkpoint stops pausing once another task waits for it', async () => {
    const never = new Promise<void>(() => {})
    const engine = await open(
      new SimulatedDisk(),
      { checkpointBytes: 16 * KiB },
      { ...slicingClock(), sleep: () => never },
    )
    const writer = new Writer(engine, new Random(1), randomKeys)
    const untilCheckpoint = async (): Promise<void> => {
      while (engine.stats().details.checkpointing !== true) {
        writer.write(500)
        await engine.sync()
      }
    }
    await untilCheckpoint()
    assert.deepEqual((await engine.verify()).faults, [])
    assert.equal(engine.stats().details.checkpoints, 1)
    await untilCheckpoint()
    await engine.close()
  })

  test('a checkpoint does not pause if another task is already waiting', async () => {
    const never = new Promise<void>(() => {})
    const engine = await open(
      new SimulatedDisk(),
      { checkpointBytes: 16 * KiB },
      { ...slicingClock(), sleep: () => never },
    )
    const checking = engine.verify()
    new Writer(engine, new Random(1), randomKeys).write(1000)
    const waiting = engine.verify()
    await Promise.all([checking, waiting])
    assert.equal(engine.stats().details.checkpoints, 1)
    await engine.close()
  })

  test('versions that a running checkpoint needs are not dropped', async () => {
    const disk = new SimulatedDisk()
    let isKept = false
    const clock = slicingClock(() => {
      if (!engine.stats().details.checkpointing) return
      const before = engine.versionsRetained
      assert.ok(engine.retain(engine.publishedRevision), 'the caller need not wait')
      if (before > 0 && engine.versionsRetained === before) isKept = true
    })
    const engine: LogEngine = await open(disk, { checkpointBytes: 16 * KiB }, clock)
    for (let i = 1; i < 400; i++) {
      engine.append({ changes: [putChange(0, encodeText(`key ${i % 9}`), new Uint8Array(100))], revision: i, time: 0 })
    }
    engine.write()
    engine.publish(engine.appendedPosition)
    await engine.verify()
    assert.ok(isKept)
    assert.ok(Number(engine.stats().details.checkpoints) > 0)
    engine.retain(engine.publishedRevision)
    assert.equal(engine.versionsRetained, 0)
    await engine.close()
  })
})

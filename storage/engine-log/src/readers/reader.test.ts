/** Tests what read-only engines (readers) see on a simulated disk while the writer writes, dies and restarts. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { type Change, copyKey, copyValue, deleteChange, type Engine, putChange } from '@orbitkv/engine'
import { countReaders, registerReader, updateMode, WatermarkWriter } from '@orbitkv/log'
import { type Disk, type DiskFile, diskErrors, realClock } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

type LogEngine = Awaited<ReturnType<typeof openLogEngine>>

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }

const open = (disk: Disk): Promise<LogEngine> => openLogEngine('/store', { disk, config })
const openReader = (disk: Disk): Promise<LogEngine> => openLogEngine('/store', { disk, config, readOnly: true })

function put(key: string, value: string): Change {
  return putChange(0, encodeText(key), encodeText(value))
}

function append(engine: Engine, ...changes: Change[]): void {
  const revision = engine.appendedRevision + 1
  engine.append({ changes, revision, time: 1000 + revision })
  engine.write()
}

function commit(engine: Engine, ...changes: Change[]): void {
  append(engine, ...changes)
  engine.publish(engine.appendedPosition)
}

/** Reads a key after yielding, so that the reader checks for new writes first. */
async function read(engine: Engine, key: string): Promise<string | undefined> {
  await undefined
  const bytes = encodeText(key)
  const record = engine.get(0, bytes, 0, bytes.length)
  return record === undefined ? undefined : decodeText(copyValue(record))
}

/** Writes 100 keys, enough to fill several segments. */
function fill(engine: Engine, value: string): void {
  for (let i = 0; i < 100; i++) commit(engine, put(`key ${i}`, value.repeat(500)))
}

async function compactAll(engine: Engine): Promise<void> {
  await engine.sync()
  while (!engine.retain(engine.publishedRevision));
  assert.ok((await engine.compact('all')) > 0)
}

/** Wraps a disk so that `kill` simulates the death of its process: locks are released, and later calls fail. */
function killable(disk: SimulatedDisk): { disk: Disk; kill: () => void } {
  const locks = new Set<() => void>()
  let isDead = false
  const own = new Proxy(disk, {
    get(target, name) {
      if (isDead) throw diskErrors.failed({ operation: String(name), path: '/store', reason: 'the process has died' })
      if (name !== 'lock') {
        const value: unknown = Reflect.get(target, name, target)
        return typeof value === 'function' ? value.bind(target) : value
      }
      return (path: string) => {
        const lock = target.lock(path)
        locks.add(lock.release)
        return lock
      }
    },
  })
  return {
    disk: own,
    kill: () => {
      isDead = true
      for (const release of locks) release()
    },
  }
}

async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await holds())) await realClock.sleep(1)
}

describe('readers', () => {
  test('see a write as soon as it is published, and not before', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    const reader = await openReader(disk)
    assert.equal(await read(reader, 'a'), 'one')
    append(writer, put('a', 'two'), put('b', 'new'))
    assert.equal(await read(reader, 'a'), 'one')
    assert.equal(await read(reader, 'b'), undefined)
    writer.publish(writer.appendedPosition)
    assert.equal(await read(reader, 'a'), 'two')
    assert.equal(await read(reader, 'b'), 'new')
    append(writer, put('a', 'taken back'))
    await writer.truncateAfter(writer.publishedPosition)
    commit(writer, deleteChange(0, encodeText('b')))
    assert.equal(await read(reader, 'a'), 'two')
    assert.equal(await read(reader, 'b'), undefined)
    await reader.close()
    await writer.close()
  })

  test('see one state until their task ends', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    const reader = await openReader(disk)
    await undefined
    const key = encodeText('a')
    const before = reader.get(0, key, 0, 1)?.revision
    commit(writer, put('a', 'two'))
    assert.equal(reader.get(0, key, 0, 1)?.revision, before)
    assert.equal(await read(reader, 'a'), 'two')
    await reader.close()
    await writer.close()
  })

  test('work without a writer, also on read-only media', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    await writer.close()
    disk.fail({ operation: 'lock', error: 'read_only' })
    const files = disk.list('/store/readers')
    const reader = await openReader(disk)
    assert.equal(reader.stats().details.isKnownToWriter, false)
    assert.equal(await read(reader, 'a'), 'one')
    assert.deepEqual(disk.list('/store/readers'), files)
    // The next writer does not know about this reader, but still announces how far the log is readable.
    const next = await open(disk)
    commit(next, put('a', 'two'))
    await until(async () => (await read(reader, 'a')) === 'two')
    await reader.close()
    await next.close()
  })

  test('see the complete unpublished batches of a killed writer, which the next writer keeps', async () => {
    const disk = new SimulatedDisk()
    const life = killable(disk)
    const killed = await open(life.disk)
    commit(killed, put('a', 'one'))
    const reader = await openReader(disk)
    append(killed, put('a', 'two'))
    assert.equal(await read(reader, 'a'), 'one')
    life.kill()
    const newcomer = await openReader(disk)
    assert.equal(await read(newcomer, 'a'), 'two')
    await until(async () => (await read(reader, 'a')) === 'two')
    const next = await open(disk)
    assert.equal(await read(next, 'a'), 'two')
    commit(next, put('a', 'three'))
    for (const each of [reader, newcomer]) {
      assert.equal(await read(each, 'a'), 'three')
      await each.close()
    }
    await next.close()
  })

  test('never see a torn tail', async () => {
    const disk = new SimulatedDisk()
    const life = killable(disk)
    const killed = await open(life.disk)
    commit(killed, put('a', 'one'))
    append(killed, put('a', 'torn'.repeat(100)))
    const file = '/store/log-00/0000000001.log'
    life.kill()
    disk.zeroRange(file, 64 + 200, 8)
    const reader = await openReader(disk)
    assert.equal(await read(reader, 'a'), 'one')
    assert.equal(reader.stats().details.faults, 0)
    const next = await open(disk)
    commit(next, put('b', 'after'))
    assert.equal(await read(reader, 'a'), 'one')
    assert.equal(await read(reader, 'b'), 'after')
    await reader.close()
    await next.close()
  })

  test('reload the store if the log was compacted while they were stalled', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    // Stall the reader: its timers never fire, so it does not follow the log in the background.
    const clock = Object.assign(new SimulatedClock(), { sleep: (ms: number) => realClock.sleep(ms) })
    const reader = await openLogEngine('/store', { disk, config, clock, readOnly: true })
    const iterator = reader.range(0, { at: reader.publishedRevision })[Symbol.iterator]()
    assert.equal(decodeText(copyKey(iterator.next().value)), 'a')
    fill(writer, 'x')
    await compactAll(writer)
    fill(writer, 'y')
    await compactAll(writer)
    assert.equal(await read(reader, 'key 99'), 'y'.repeat(500))
    assert.equal(reader.stats().details.timesRead, 2)
    // Reads that started before the reload complete normally.
    assert.equal(iterator.next().done, true)
    reader.validate()
    await reader.close()
    await writer.close()
  })

  test('switch to compacted files while reads and writes continue', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    fill(writer, 'x')
    const reader = await openReader(disk)
    fill(writer, 'y')
    assert.equal(await read(reader, 'key 99'), 'y'.repeat(500))
    await compactAll(writer)
    const freeBefore = disk.freeBytes('/store')
    for (let i = 0; reader.stats().details.timesRead === 1; i++) {
      commit(writer, put('count', String(i)))
      assert.equal(await read(reader, 'count'), String(i))
      await realClock.sleep(1)
    }
    assert.ok(disk.freeBytes('/store') > freeBefore, 'the deleted files are released')
    assert.equal(await read(reader, 'key 99'), 'y'.repeat(500))
    reader.validate()
    await reader.close()
    await writer.close()
  })

  test('open during a compaction, whenever a backup releases the files of the previous one', async (t) => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    fill(writer, 'a')
    const held: string[] = []
    const holding = t.mock.method(disk, 'discard', async (path: string) => void held.push(path))
    await compactAll(writer)
    holding.mock.restore()
    fill(writer, 'b')
    // The next compaction pauses when it has written segments that the manifest does not list yet.
    const paused = Promise.withResolvers<void>()
    const resumed = Promise.withResolvers<void>()
    t.mock.method(disk, 'syncDirectory', async (path: string) => {
      if (!disk.list(path).some((name) => name.endsWith('.sorted'))) return
      paused.resolve()
      await resumed.promise
    })
    const compaction = compactAll(writer)
    await paused.promise

    // The held files vanish before the reader's first disk call, then before its second, and so on.
    for (let removalCall = 1; ; removalCall++) {
      let calls = 0
      const racing = new Proxy(disk, {
        get(target, name) {
          if (++calls === removalCall) for (const path of held) disk.rename(path, `${path}.gone`)
          const value: unknown = Reflect.get(target, name, target)
          return typeof value === 'function' ? value.bind(target) : value
        },
      })
      const reader = await openReader(racing)
      assert.deepEqual([await read(reader, 'key 0'), await read(reader, 'absent')], ['b'.repeat(500), undefined])
      await reader.close()
      if (calls < removalCall) break
      for (const path of held) disk.rename(`${path}.gone`, path)
    }
    resumed.resolve()
    await compaction
    await writer.close()
  })

  test('report a disk error to the caller, and the next read succeeds', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    const reader = await openReader(disk)
    commit(writer, put('a', 'two'))
    disk.fail({ operation: 'read', pathEnd: '.log', error: 'failed' })
    await assert.rejects(read(reader, 'a'), { code: 'disk.failed' })
    assert.equal(await read(reader, 'a'), 'two')
    await reader.close()
    await writer.close()
  })

  test('close files that cannot be read', async () => {
    const disk = new SimulatedDisk()
    const files: DiskFile[] = []
    const watched = new Proxy(disk, {
      get(target, name) {
        const value: unknown = Reflect.get(target, name, target)
        if (name !== 'open') return typeof value === 'function' ? value.bind(target) : value
        return (...args: Parameters<Disk['open']>) => {
          const file = target.open(...args)
          files.push(file)
          return file
        }
      },
    })
    const writer = await open(disk)
    const reader = await openReader(watched)
    disk.fail({ operation: 'read', pathEnd: '0000000002.log', error: 'failed' })
    fill(writer, 'x')
    await assert.rejects(read(reader, 'key 99'), { code: 'disk.failed' })
    assert.equal(await read(reader, 'key 99'), 'x'.repeat(500))
    await reader.close()
    for (const file of files) assert.throws(() => file.size(), { code: 'disk.closed' })
    await writer.close()
  })

  test('are counted by the writer, which removes the files of dead ones', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    const readers = (): unknown => writer.stats().details.readers
    assert.equal(readers(), 0)
    const one = await openReader(disk)
    const life = killable(disk)
    const two = await openReader(life.disk)
    await until(() => readers() === 2)
    life.kill()
    await until(() => readers() === 1)
    assert.equal(disk.list('/store/readers').length, 2)
    await one.close()
    assert.deepEqual(disk.list('/store/readers'), ['published'])
    await until(() => readers() === 0)
    await assert.rejects(two.close(), { code: 'disk.failed' })
    await writer.close()
  })

  test('register later if the writer had not yet created the directory', async () => {
    const disk = new SimulatedDisk()
    assert.equal(registerReader({ disk, path: '/', randomUint32: () => 1 }), undefined)
    assert.deepEqual(disk.list('/'), [])
    const writer = await open(disk)
    disk.fail({ operation: 'lock', pathEnd: '/00000001', error: 'read_only' })
    const reader = await openLogEngine('/store', { disk, config, randomUint32: () => 1, readOnly: true })
    assert.equal(reader.stats().details.isKnownToWriter, false)
    await until(() => writer.stats().details.readers === 1)
    assert.equal(reader.stats().details.isKnownToWriter, true)
    await reader.close()
    assert.deepEqual(disk.list('/store/readers'), ['published'])
    await writer.close()
  })

  test('are not taken for dead just before locking their file, or when run by another user', () => {
    const disk = new SimulatedDisk()
    const file = '/store/readers/0000abcd'
    disk.makeDirectory('/store/readers')
    disk.open(file, 'create').close()
    disk.fail({ operation: 'lock', pathEnd: file, error: 'read_only' })
    assert.equal(countReaders(disk, '/store'), 1)
    const slow = new Proxy(disk, {
      get(target, name) {
        // A reader tries to lock its file just as the writer removes it. The writer must still hold the lock.
        if (name === 'remove') assert.throws(() => disk.lock(file), { code: 'disk.locked' })
        const value: unknown = Reflect.get(target, name, target)
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
    assert.equal(countReaders(slow, '/store'), 0)
    assert.deepEqual(disk.list('/store/readers'), [])
  })

  test('ignore a watermark left by a power cut while there is no writer', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    await writer.close()
    const line = new WatermarkWriter(disk, '/store')
    const place = { position: 100, generation: 0, segment: 1, bytes: 8 * KiB, capacity: 16 * KiB }
    line.write({ writer: line.previousWriter, updateMode: updateMode.immediate, ...place })
    line.close()
    const clock = new SimulatedClock()
    const reader = await openLogEngine('/store', { disk, config, clock, readOnly: true })
    await clock.advanceAwaiting(3000)
    assert.equal(await read(reader, 'a'), 'one')
    assert.equal(reader.stats().details.timesRead, 1)
    // Once a new writer is running, the reader trusts the log position that this writer announces.
    const next = await open(disk)
    commit(next, put('a', 'two'))
    assert.equal(await read(reader, 'a'), 'two')
    await reader.close()
    await next.close()
  })

  test('verify the data that existed when the writer started', async () => {
    const disk = new SimulatedDisk()
    const first = await open(disk)
    commit(first, put('a', 'x'.repeat(1000)))
    await first.close()
    const writer = await open(disk)
    const reader = await openReader(disk)
    assert.equal((await reader.verify()).batchesChecked, 1)
    disk.flipBit('/store/log-00/0000000001.log', 500, 1)
    assert.equal((await reader.verify()).faults.length, 1)
    await reader.close()
    await writer.close()
  })

  test('verify the batches that they have followed', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    const reader = await openReader(disk)
    commit(writer, put('a', 'x'.repeat(1000)))
    assert.equal(await read(reader, 'a'), 'x'.repeat(1000))
    disk.flipBit('/store/log-00/0000000001.log', 500, 1)
    assert.equal((await reader.verify()).faults.length, 1)
    await reader.close()
    await writer.close()
  })

  test('continue a verification across a reload, until they are closed', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    fill(writer, 'x')
    await writer.close()
    const reader = await openReader(disk)
    const line = new WatermarkWriter(disk, '/store')
    /**
     * Forces the reader to reload the store. It pretends that another writer has run and exited, and has announced a
     * log position that does not exist.
     */
    const readAgain = (writers: number): void => {
      const place = { position: 1000, generation: 0, segment: 100, bytes: 8 * KiB, capacity: 16 * KiB }
      line.write({ writer: line.previousWriter + writers, updateMode: updateMode.immediate, ...place })
      void read(reader, 'key 1')
    }
    let steps = 0
    const { faults } = await reader.verify(() => {
      if (++steps === 1) readAgain(1)
    })
    assert.deepEqual(faults, [])
    assert.equal(reader.stats().details.timesRead, 2)
    steps = 0
    const ended = reader.verify(() => {
      if (++steps === 1) readAgain(2)
      else void reader.close()
    })
    await assert.rejects(ended, { code: 'engine.closed' })
    line.close()
  })

  test('reject writes, and all calls after close, with coded errors', async () => {
    const disk = new SimulatedDisk()
    await assert.rejects(openReader(disk), { code: 'disk.not_found' })
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    const reader = await openReader(disk)
    assert.throws(() => append(reader, put('a', 'two')), { code: 'engine.read_only' })
    assert.throws(() => reader.extend(put('a', 'two'), 0), { code: 'engine.read_only' })
    await assert.rejects(reader.compact(), { code: 'engine.read_only' })
    await assert.rejects(reader.truncateAfter(0), { code: 'engine.read_only' })
    await reader.close()
    await assert.rejects(read(reader, 'a'), { code: 'engine.closed' })
    await writer.close()
  })

  test('are delayed by a full disk, which does not affect the writer', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    const reader = await openReader(disk)
    disk.fail({ operation: 'write', pathEnd: '/published', error: 'full' })
    commit(writer, put('a', 'one'))
    assert.equal(await read(reader, 'a'), undefined)
    await until(async () => (await read(reader, 'a')) === 'one')
    await reader.close()
    await writer.close()
  })

  test('follow published changes', async () => {
    const disk = new SimulatedDisk()
    const writer = await open(disk)
    commit(writer, put('a', 'one'))
    const reader = await openReader(disk)
    const changes = reader.changes(0)
    const next = (): number | undefined => changes.next().value?.position
    assert.equal(next(), 1)
    assert.equal(next(), undefined)
    const notifications = new Promise<void>((resolve) => {
      reader.onFollowed = resolve
    })
    commit(writer, put('a', 'two'))
    await notifications
    assert.equal(next(), 2)
    await reader.close()
    await writer.close()
  })
})

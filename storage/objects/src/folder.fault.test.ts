/** Objects in a folder under power cuts, a full disk, bit flips and concurrent creation by another process. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { hasCode, MiB, Random, seedsFor } from '@orbitkv/base'
import { realClock, realDisk } from '@orbitkv/runtime'
import { type CrashMode, SimulatedClock, type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { FolderObjects } from './folder.ts'

const modes: readonly CrashMode[] = ['random', 'prefix', 'drop-all', 'keep-all']

/** Sleeps return immediately, since their duration is irrelevant here. */
class ImpatientClock extends SimulatedClock {
  override sleep(): Promise<void> {
    return this.turn()
  }
}

function openOn(disk: SimulatedDisk, random: Random): FolderObjects {
  return new FolderObjects('/objects', { disk, clock: new ImpatientClock(), randomUint32: () => random.uint32() })
}

for (const seed of seedsFor('folder objects', { kept: [], fresh: 2 })) {
  test(`after a power cut each object is complete or absent, and acknowledged ones exist, seed ${seed}`, async () => {
    const random = new Random(seed)
    for (let run = 0; run < 100; run++) {
      let left = random.below(60)
      const disk = simulatedServerDisk({
        seed: random.uint32(),
        schedule: (end) => {
          if (left-- > 0) queueMicrotask(end)
        },
      })
      const objects = openOn(disk, random)
      const possible = new Map<string, (string | undefined)[]>()
      const write = async (): Promise<void> => {
        for (let i = 0; i < 20; i++) {
          const key = random.pick(['a', 'b/c', 'b/d'])
          const value = random.chance(5) ? undefined : `${i}`.repeat(random.between(1, 3000))
          possible.set(key, [...(possible.get(key) ?? [undefined]), value])
          await (value === undefined ? objects.delete(key) : objects.put(key, Buffer.from(value)))
          possible.set(key, [value])
        }
      }
      const writing = write()
      // Wait long enough for all writes. A writer whose operation was cut off never finishes.
      for (let i = 0; i < 400; i++) await new Promise((resolve) => void setImmediate(resolve))
      disk.crash({ mode: random.pick(modes) })
      await Promise.race([writing.catch(() => undefined), Promise.resolve()])
      left = Number.POSITIVE_INFINITY
      const again = openOn(disk, random)
      for (const [key, values] of possible) {
        const found = await again.get(key).then(
          (bytes) => Buffer.from(bytes).toString(),
          (error: unknown) => {
            assert.ok(hasCode(error, 'objects.not_found'), String(error))
            return undefined
          },
        )
        assert.ok(values.includes(found), `run ${run}: ${key} is ${found?.slice(0, 20)}`)
      }
      for (const folder of ['', 'b/']) {
        await again.sweep(folder)
        const path = `/objects/${folder}`.slice(0, -1)
        if (disk.exists(path)) assert.ok(!disk.list(path).some((name) => name.endsWith('.new')))
      }
      await again.put('a', Buffer.from('after'))
      assert.equal(Buffer.from(await again.get('a')).toString(), 'after')
    }
  })
}

test('canary: acknowledged objects are lost on a disk that ignores syncs', async () => {
  const disk = simulatedServerDisk()
  disk.syncLies = true
  const objects = openOn(disk, new Random(9))
  await objects.put('one', Buffer.from('x'))
  disk.crash({ mode: 'drop-all' })
  await assert.rejects(openOn(disk, new Random(9)).get('one'), (error) => hasCode(error, 'objects.corrupt'))
})

test('on a full disk the put fails, leaves no file behind, and keeps other objects', async () => {
  const disk = simulatedServerDisk({ capacityBytes: 3 * MiB })
  const objects = openOn(disk, new Random(1))
  await objects.put('small', new Uint8Array(1 * MiB))
  await assert.rejects(objects.put('large', new Uint8Array(4 * MiB)), (error) => hasCode(error, 'disk.full'))
  assert.equal(await objects.head('large'), undefined)
  assert.equal((await objects.get('small')).length, 1 * MiB)
  assert.deepEqual(disk.list('/objects'), ['small.object'])
  await objects.put('medium', new Uint8Array(1 * MiB))
})

test('any flipped bit in the file is detected', async () => {
  const random = new Random(2)
  const disk = simulatedServerDisk()
  const objects = openOn(disk, random)
  const body = random.bytes(200)
  const fileBytes = 200 + 4 + 24
  for (let bit = 0; bit < 8 * fileBytes; bit++) {
    await objects.put('one', body)
    disk.flipBit('/objects/one.object', bit >> 3, bit & 7)
    await assert.rejects(objects.get('one'), (error) => hasCode(error, 'objects.corrupt'), `bit ${bit}`)
  }
})

test('the worked example of docs/formats/backup-v1.md', async () => {
  const disk = simulatedServerDisk()
  await openOn(disk, new Random(1)).put('greeting', Buffer.from('hello'))
  const file = disk.open('/objects/greeting.object', 'read')
  const bytes = Buffer.alloc(file.size())
  file.read(bytes, 0, bytes.length, 0)
  const example = '68656c6c6f 4cbb719a 4f524249544f424a 0500000000000000 01000000 06584303'
  assert.equal(bytes.toString('hex'), example.replaceAll(' ', ''))
})

test('a truncated file is detected', async () => {
  const disk = simulatedServerDisk()
  const objects = openOn(disk, new Random(3))
  for (const left of [0, 10, 100, 203, 227]) {
    await objects.put('one', new Uint8Array(200))
    disk.cut('/objects/one.object', left)
    await assert.rejects(objects.get('one'), (error) => hasCode(error, 'objects.corrupt'))
  }
})

test('of two concurrent creates of one object, one wins', async () => {
  const disk = simulatedServerDisk()
  const one = openOn(disk, new Random(4))
  const other = openOn(disk, new Random(5))
  await one.put('first', Buffer.from('x'))
  const ended = await Promise.allSettled([
    one.put('same', Buffer.from('one'), { ifAbsent: true }),
    other.put('same', Buffer.from('other'), { ifAbsent: true }),
  ])
  const refused = ended.filter(({ status }) => status === 'rejected')
  assert.equal(refused.length, 1)
  const { reason } = refused[0] as PromiseRejectedResult
  assert.ok(hasCode(reason, 'objects.exists'), String(reason))
})

test('a create that is waiting for the lock can be aborted', async () => {
  const disk = simulatedServerDisk()
  const objects = new FolderObjects('/objects', { disk, clock: new SimulatedClock(), randomUint32: () => 7 })
  await objects.put('first', Buffer.from('x'))
  const lock = disk.lock('/objects/lock')
  const stopping = new AbortController()
  const creating = objects.put('second', Buffer.from('x'), { ifAbsent: true, signal: stopping.signal })
  stopping.abort()
  await assert.rejects(creating, (error) => hasCode(error, 'objects.stopped'))
  lock.release()
})

test('unrelated files in the folder are not listed as objects', async () => {
  const disk = simulatedServerDisk()
  const objects = openOn(disk, new Random(6))
  await objects.put('a/b', Buffer.from('x'))
  for (const name of ['/objects/readme', '/objects/a/notes.txt', '/objects/a/c.object.new'])
    disk.open(name, 'create').close()
  const keys: string[] = []
  for await (const key of objects.list('')) keys.push(key)
  assert.deepEqual(keys, ['a/b'])
})

test('a new object whose name could not be synced is absent', async () => {
  const disk = simulatedServerDisk()
  const objects = openOn(disk, new Random(1))
  await objects.put('first', Buffer.from('1'))
  disk.fail({ operation: 'syncDirectory', error: 'failed' })
  await assert.rejects(objects.put('second', Buffer.from('2')), { code: 'disk.failed' })
  assert.equal(await objects.head('second'), undefined)
})

test('a deleted folder is created again, but not on another volume', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'orbit-objects-'))
  t.after(() => rmSync(path, { recursive: true, force: true }))
  const disk = realDisk()
  const objects = new FolderObjects(path, { disk, clock: realClock, randomUint32: () => 1, recreatesFolders: true })
  const put = (): Promise<void> => objects.put('store/data/piece', Uint8Array.of(7))
  await put()
  rmSync(path, { recursive: true })
  const { mock } = t.mock.method(disk as Required<typeof disk>, 'deviceOf', () => -1)
  await assert.rejects(put, { code: 'disk.not_found' })
  mock.restore()
  await put()
  assert.deepEqual(await objects.get('store/data/piece'), Uint8Array.of(7))
})

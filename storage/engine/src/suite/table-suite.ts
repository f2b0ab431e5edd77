/** The contract of an ordered table, as tests. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, Random } from '@orbitkv/base'
import { threadDiskReads } from '@orbitkv/runtime'
import { Loads, loadCounts, retryCold } from '../loads.ts'
import { blockedReads } from '../miss-gate.ts'
import { type OpenTable, readEach, type Table, TableBatch, type TableContext, tableKeyBytesMax } from '../table.ts'

type Model = Map<string, string>

const bytesOf = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'latin1'))
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')

/**
 * Declares the tests that every `Table` must pass. Each call of `newContext` must return a new, empty directory on the
 * same disk.
 */
export function tableSuite(
  name: string,
  open: OpenTable,
  newContext: () => TableContext,
  seeds: readonly number[],
): void {
  describe(`table contract: ${name}`, () => {
    for (const seed of seeds) {
      test(`agrees with a map, across flushes and restarts, seed ${seed}`, async () => {
        const random = new Random(seed)
        const context = newContext()
        const model: Model = new Map()
        let table = await open(context)
        for (let step = 1; step <= 120; step++) {
          writeSome(table, model, random)
          const key = someKey(random)
          const value = table.get(bytesOf(`<${key}>`), 1, key.length + 1)
          assert.equal(value && textOf(value), model.get(key))
          const [start, end, reverse] = [someKey(random), someKey(random), random.chance(2)]
          assert.deepEqual(entriesOf(table, start, end, reverse), expected(model, start, end, reverse))
          if (step % 20 === 0) await table.flush()
          if (step === 60) await table.compact()
          if (step % 40 !== 0) continue
          await table.close()
          table = await open(context)
        }
        assert.deepEqual(entriesOf(table), expected(model))
        assert.ok(table.stats().diskBytes > 0)
        await table.close()
      })
    }

    for (const valueBytes of [1000, 6000]) {
      test(`attempts load values of ${valueBytes} bytes together, and their thread reads nothing`, async (t) => {
        const context = newContext()
        const keyOf = (index: number): Uint8Array => bytesOf(`k${String(index).padStart(5, '0')}`)
        const valueOf = (index: number): Uint8Array => new Random(index).bytes(valueBytes)
        const count = 3_000_000 / valueBytes
        const [stride, first, scanned] = [count / 50, count / 2, Math.floor(count / 15)]
        let table = await open(context)
        const batch = new TableBatch()
        for (let i = 0; i < count; i++) batch.put(keyOf(i), valueOf(i))
        table.write(batch)
        await table.flush()

        /** Runs a request on a table that is not cached, and returns how often it waited and how many loads it began. */
        const runCold = async (request: () => void, tries = 3): Promise<{ retries: number; misses: number }> => {
          await table.close()
          await evict(context)
          table = await open(context)
          await evict(context)
          assert.equal(table.mayMiss, true)
          const loads = new Loads()
          const before = { blocked: blockedReads(), bytes: threadDiskReads().bytes, misses: loadCounts.misses }
          await retryCold(request, undefined, loads)
          const [blocked, bytes] = [blockedReads() - before.blocked, threadDiskReads().bytes - before.bytes]
          const isClean = blocked === 0 && bytes <= 16 * KiB
          // The counts include pages of the program itself that the system has evicted, which a repeat finds in memory.
          if (!isClean && tries > 1) return runCold(request, tries - 1)
          assert.ok(isClean, `the thread blocked ${blocked} times, and read ${bytes} bytes`)
          return { retries: loads.retries, misses: loadCounts.misses - before.misses }
        }

        try {
          if (!(await evict(context))) return t.skip('needs the addon, and a file system that can drop cached pages')
          const lookups = await runCold(() =>
            readEach(50, (i) => assert.equal(textOf(table.get(keyOf(stride * i), 0, 6)!), textOf(valueOf(stride * i)))),
          )
          assert.ok(lookups.misses >= 10 && lookups.retries <= 6, JSON.stringify(lookups))
          for (const reverse of [false, true]) {
            const scan = await runCold(() => {
              const cursor = table.cursor({
                start: keyOf(first),
                end: keyOf(first + scanned),
                reverse,
                entries: scanned,
              })
              let found = 0
              try {
                for (; cursor.next(); found++)
                  assert.deepEqual([...cursor.key], [...keyOf(first + (reverse ? scanned - 1 - found : found))])
              } finally {
                cursor.close()
              }
              assert.equal(found, scanned)
            })
            assert.ok(scan.retries > 0 && scan.retries <= 12, JSON.stringify(scan))
          }
          batch.clear()
          for (let i = 0; i < 50; i++) batch.put(keyOf(stride * i), bytesOf('new'))
          await runCold(() => table.write(batch))
          assert.equal(textOf(table.get(keyOf(stride), 0, 6)!), 'new')
        } finally {
          await table.close()
        }
      })
    }

    test('a checkpoint keeps its state while the table changes', async () => {
      const random = new Random(1)
      const [source, target] = [newContext(), newContext()]
      const model: Model = new Map()
      const table = await open(source)
      for (let i = 0; i < 20; i++) writeSome(table, model, random)
      const checkpoint = await table.checkpoint()
      for (let i = 0; i < 10; i++) {
        for (let j = 0; j < 10; j++) writeSome(table, new Map(), random)
        await table.flush()
      }
      await table.compact()
      for (const { name, path, bytes } of checkpoint.files) {
        const buffer = new Uint8Array(bytes)
        const [from, to] = [source.disk.open(path, 'read'), target.disk.open(`${target.directory}/${name}`, 'create')]
        assert.equal(from.read(buffer, 0, bytes, 0), bytes)
        to.write(buffer, 0, bytes, 0)
        for (const file of [from, to]) file.close()
      }
      await checkpoint.release()
      await table.close()
      const copy = await open(target)
      assert.deepEqual(entriesOf(copy), expected(model))
      await copy.close()
    })
  })
}

/** Drops a table's files from the page cache. False if the largest one stays in memory, or the disk cannot tell. */
async function evict({ disk, directory }: TableContext): Promise<boolean> {
  let largest = { bytes: 0, isCold: false }
  for (const name of disk.list(directory)) {
    const file = disk.open(`${directory}/${name}`, 'read')
    const bytes = file.size()
    await file.sync()
    await file.dropCached(0, bytes)
    if (bytes > largest.bytes) {
      const mapping = file.map(0, bytes)
      largest = { bytes, isCold: mapping.residentBytes() < bytes / 2 }
      mapping.release()
    }
    file.close()
  }
  return largest.isCold
}

/** Makes a random key. Keys often collide or are prefixes of each other, and some reach the maximum length. */
function someKey(random: Random): string {
  const length = random.chance(4) ? random.pick([1898, 1899, 1900, 4000, tableKeyBytesMax - 3]) : 0
  const tail = Array.from({ length: random.between(1, 3) }, () => random.pick(['\0', 'a', 'k', '\xfe'])).join('')
  return 'k'.repeat(length) + tail
}

function writeSome(table: Table, model: Model, random: Random): void {
  const batch = new TableBatch()
  for (let count = random.between(1, 12); count > 0; count--) {
    const key = someKey(random)
    if (random.chance(4)) {
      batch.delete(bytesOf(key))
      model.delete(key)
    } else {
      const value = random.bytes(random.chance(40) ? 70_000 : random.between(0, 20))
      batch.put(bytesOf(key), value)
      model.set(key, textOf(value))
    }
  }
  table.write(batch)
  batch.bytes.fill(0)
}

function entriesOf(table: Table, start = '\0', end = '\xff', reverse = false): [string, string][] {
  const entries: [string, string][] = []
  const cursor = table.cursor({ start: bytesOf(start), end: bytesOf(end), reverse })
  while (cursor.next()) entries.push([textOf(cursor.key), textOf(cursor.value)])
  cursor.close()
  return entries
}

function expected(model: Model, start = '\0', end = '\xff', reverse = false): [string, string][] {
  return [...model].filter(([key]) => key >= start && key < end).sort(([a], [b]) => (a < b === reverse ? 1 : -1))
}

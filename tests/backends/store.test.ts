/** Choosing a backend, and backup, replication, damage and conversion on each, on the real disk. */

import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { KiB, MiB } from '@orbitkv/base'
import { installSnapshot } from '@orbitkv/log'
import { realDisk } from '@orbitkv/runtime'
import { type Backend, convert, exportStore, type OpenOptions, open, repairStore, restore, type Store } from 'orbitkv'
import { orbitOk } from '../support/orbit.ts'
import { newDirectory, tableBackends } from './backends.ts'

const small = { segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, lsmMemtableBytes: 1 * MiB }
const fixtures = fileURLToPath(new URL('../../fixtures/table-v1', import.meta.url))
const inACentury = 100 * 365 * 86_400_000

async function using<Result>(
  path: string,
  options: OpenOptions,
  use: (store: Store) => Result,
): Promise<Awaited<Result>> {
  const store = await open(path, { ...small, ...options })
  try {
    return await use(store)
  } finally {
    await store.close()
  }
}

/** Overwrites, deletes, an expiry and a long key. */
async function fill(store: Store, keys = 700): Promise<void> {
  const batch = store.batch()
  for (let i = 0; i < keys; i++) batch.put(`key-${i}`, `value-${i}`)
  await batch.commit()
  await store.put('key-1', 'overwritten')
  await store.delete('key-2')
  await store.put('expires', 'later', { ttl: inACentury })
  await store.put('k'.repeat(3000), 'long')
}

const entriesOf = (store: Store) => [...store.range()]

for (const backend of tableBackends) {
  describe(backend, () => {
    test('a directory remembers its backend, and the wrong one is refused with a remedy', async () => {
      const path = newDirectory()
      await using(path, { backend }, async (store) => {
        await store.put('a', '1')
        await assert.rejects(open(path, { readOnly: true }), { code: 'engine.not_supported', message: /its server/ })
      })
      for (const wanted of ['mmap', ...tableBackends.filter((other) => other !== backend)] as const) {
        const message = new RegExp(`uses the backend ${backend}, not ${wanted}.*orbit convert --to ${wanted}`)
        await assert.rejects(open(path, { backend: wanted }), { code: 'engine.wrong_backend', message })
      }
      assert.equal((await repairStore(path, { disk: realDisk(), target: newDirectory() })).isWritten, false)
      await using(path, { readOnly: true }, async (store) => {
        assert.equal(store.range()[Symbol.iterator]().next().value.value[0], 49)
        await assert.rejects(store.put('b', '2'), { code: 'engine.read_only' })
      })
    })

    test('backups restore the newest state and an earlier one; a snapshot makes a replica', async () => {
      const [path, target, replica] = [newDirectory(), newDirectory(), newDirectory()]
      const states = await using(path, { backend, historyMs: 0 }, async (store) => {
        await fill(store)
        await store.compact()
        await store.backup(target)
        const revision = await store.put('between', '1').then(() => store.stats().revision)
        const earlier = entriesOf(store)
        await fill(store, 900)
        await store.backup(target)
        return { revision, earlier, newest: entriesOf(store) }
      })
      for (const [moment, expected] of [
        [{}, states.newest],
        [{ at: states.revision }, states.earlier],
      ] as const) {
        const restored = newDirectory()
        await restore(target, restored, moment)
        await using(restored, { backend }, async (store) => {
          assert.deepEqual(entriesOf(store), expected)
          await store.put('after', '1')
          assert.deepEqual((await store.verify()).faults, [])
        })
      }
      await installSnapshot(realDisk(), replica, exportStore(path, { disk: realDisk() }))
      assert.deepEqual(await using(replica, { backend: 'mmap', replica: true }, entriesOf), states.newest)
    })

    test('a backup does not reuse the changing files of an interrupted one', async () => {
      const [target, restored] = [newDirectory(), newDirectory()]
      const expected = await using(newDirectory(), { backend }, async (store) => {
        const backUp = async () => {
          await fill(store)
          await store.compact()
          return store.backup(target)
        }
        rmSync(join(target, (await backUp()).storeId, 'manifests'), { recursive: true })
        await backUp()
        return entriesOf(store)
      })
      await restore(target, restored)
      assert.deepEqual(await using(restored, {}, entriesOf), expected)
    })

    test('a backup does not reuse the files of a history that was rolled back', async () => {
      const [path, copy, target, restored] = [newDirectory(), newDirectory(), newDirectory(), newDirectory()]
      const writeAndBackUp = (directory: string, value: string, keys: number) =>
        using(directory, { backend }, async (store) => {
          for (let i = 0; i < keys; i++) await store.put(`key-${i}`, value)
          await store.compact()
          await store.backup(target)
          return entriesOf(store)
        })
      await writeAndBackUp(path, 'one', 5)
      cpSync(path, copy, { recursive: true })
      await writeAndBackUp(path, 'old', 5)
      await orbitOk(['backup', 'adopt', '--data', copy, '--to', target])
      const expected = await writeAndBackUp(copy, 'new', 6)
      await restore(target, restored)
      assert.deepEqual(await using(restored, {}, entriesOf), expected)
    })

    test('a damaged value is an error, never data', async () => {
      const path = newDirectory()
      const options = { backend, historyMs: 0, lsmCompression: 'none', rocksdbCompression: 'none' } as const
      await using(path, options, async (store) => {
        await fill(store, 2000)
        await store.put('key-5000', 'needle in the table')
        await store.compact()
      })
      for (const name of readdirSync(join(path, 'table'), { withFileTypes: true }).filter((one) => one.isFile())) {
        const file = join(path, 'table', name.name)
        writeFileSync(file, readFileSync(file, 'latin1').replaceAll('needle in', 'noodle in'), 'latin1')
      }
      await using(path, options, async (store) => {
        assert.throws(() => store.get('key-5000'), { code: 'engine.corrupt' })
        assert.equal(store.health.status, 'damaged')
        await assert.rejects(store.backup(newDirectory()), /damaged/)
        assert.match((await store.verify()).faults[0]?.file ?? '', /table/)
      })
    })

    test('a golden store opens with all its data', async () => {
      const [golden, path] = [join(fixtures, backend), newDirectory()]
      if (process.env.ORBIT_WRITE_GOLDEN === '1' && !existsSync(golden)) {
        await using(golden, { backend, zeroAheadBytes: 4 * KiB }, (store) => fill(store, 5))
        for (const name of readdirSync(golden, { recursive: true, encoding: 'utf8' })) {
          if (/(^|\/)(lock.*|LOCK|LOG.*)$/.test(name)) rmSync(join(golden, name), { recursive: true })
        }
      }
      cpSync(golden, path, { recursive: true })
      await using(path, { backend, historyMs: 3650 * 86_400_000 }, async (store) => {
        const text = (value?: Uint8Array) => value && Buffer.from(value).toString()
        const values = Array.from(store.range(), ({ value }) => text(value))
        assert.deepEqual(values, ['later', 'value-0', 'overwritten', 'value-3', 'value-4', 'long'])
        const snapshot = store.snapshot({ revision: 1 })
        assert.deepEqual([text(snapshot.get('key-1')), text(snapshot.get('key-2'))], ['value-1', 'value-2'])
        snapshot.close()
        assert.deepEqual((await store.verify()).faults, [])
      })
    })
  })
}

test('each RocksDB setting reaches RocksDB', async () => {
  const path = newDirectory()
  const options = {
    rocksdbWriteBufferBytes: 3 * MiB,
    rocksdbWriteBuffersMax: 5,
    rocksdbCompression: 'zstd',
    rocksdbBackgroundJobs: 7,
    rocksdbBlockCacheBytes: 9 * MiB,
  } as const
  const details = await using(path, { backend: 'rocksdb', ...options }, (store) => store.stats().details)
  assert.equal(details.rocksdbBlockCacheBytes, 9 * MiB)
  assert.equal(typeof details.rocksdbCacheHits, 'number')
  const name = readdirSync(join(path, 'table')).findLast((file) => file.startsWith('OPTIONS')) as string
  const lines = readFileSync(join(path, 'table', name), 'utf8').split(/\s+/)
  for (const line of [
    'write_buffer_size=3145728',
    'max_write_buffer_number=5',
    'compression=kZSTD',
    'max_background_jobs=7',
  ]) {
    assert.ok(lines.includes(line), line)
  }
})

describe('convert', () => {
  test('a store keeps its entries and leases through every backend', async () => {
    const path = newDirectory()
    const { lease, expected } = await using(path, {}, async (store) => {
      await fill(store, 3000)
      const lease = await store.leases.grant(3_600_000)
      await store.put('leased', '1', { lease })
      return { lease, expected: entriesOf(store) }
    })
    for (const backend of [...tableBackends, 'mmap'] as Backend[]) {
      const steps = new Set<string>()
      await convert(path, { ...small, backend, progress: (step, done, total) => done === total && steps.add(step) })
      assert.deepEqual([...steps], ['copy', 'verify'])
      assert.deepEqual(await using(path, { backend }, entriesOf), expected)
    }
    assert.equal((await convert(path, { backend: 'mmap' })).records, 0)
    await using(path, {}, async (store) => {
      await store.leases.revoke(lease)
      assert.equal(store.get('leased'), undefined)
      assert.deepEqual((await store.verify()).faults, [])
    })
  })

  test('bad input and an abort leave the store as it was', async () => {
    const path = newDirectory()
    await assert.rejects(convert(path, { backend: 'btree' }), { code: 'disk.not_found' })
    const expected = await using(path, {}, async (store) => {
      await fill(store)
      await assert.rejects(convert(path, { backend: 'btree' }), { code: 'disk.locked' })
      return entriesOf(store)
    })
    await assert.rejects(convert(path, { backend: 'memory' }), { code: 'convert.not_durable' })
    await assert.rejects(convert(path, { backend: 'tape' as Backend }), { code: 'open.no_such_backend' })
    await assert.rejects(convert(path, { backend: 'btree', signal: AbortSignal.abort() }), { name: 'AbortError' })
    assert.equal(existsSync(join(path, 'convert')), false)
    assert.deepEqual(await using(path, { backend: 'mmap' }, entriesOf), expected)
  })

  test('a crash after any step of the swap loses nothing', async () => {
    const [before, after] = [newDirectory(), newDirectory()]
    const expected = await using(before, {}, (store) => fill(store).then(() => entriesOf(store)))
    cpSync(before, after, { recursive: true })
    await convert(after, { ...small, backend: 'btree' })
    const move = (from: string, to: string) => (path: string) => renameSync(join(path, from), join(path, to))
    const steps = [
      move('orbit.json', 'convert/replaced.json'),
      (path: string) => rmSync(join(path, 'log-00'), { recursive: true }),
      (path: string) => rmSync(join(path, 'shard-000'), { recursive: true, force: true }),
      move('convert/replaced.json', 'convert/moving'),
      ...['log-00', 'shard-000', 'table', 'orbit.json'].map((name) => move(`convert/${name}`, name)),
    ]
    for (let done = 0; done <= steps.length; done++) {
      const path = newDirectory()
      mkdirSync(path)
      cpSync(before, path, { recursive: true })
      cpSync(after, join(path, 'convert'), { recursive: true })
      for (const step of steps.slice(0, done)) step(path)
      assert.deepEqual(await using(path, { backend: done === 0 ? 'mmap' : 'btree' }, entriesOf), expected)
    }
  })
})

for (const reverse of [false, true]) {
  test(`rocksdb: ${reverse ? 'reverse ' : ''}scans step over the tombstones between live keys only once`, async () => {
    await using(newDirectory(), { backend: 'rocksdb', durability: 'none' }, async (store) => {
      const keys = Array.from({ length: 9001 }, (_, i) => String(i).padStart(4, '0'))
      const [puts, deletes] = [store.batch(), store.batch()]
      for (const key of keys) puts.put(key, key)
      for (const key of keys) if (Number(key) % 3000 !== 0) deletes.delete(key)
      await puts.commit()
      await deletes.commit()
      const scan = () => Array.from(store.range({ reverse }), ({ value }) => Number(Buffer.from(value)))
      const inOrder = (numbers: number[]) => (reverse ? numbers.toReversed() : numbers)
      for (let i = 0; i < 20; i++) assert.deepEqual(scan(), inOrder([0, 3000, 6000, 9000]))
      const skipped = Number(store.stats().details.rocksdbEntriesSkipped)
      assert.ok(skipped > keys.length && skipped < 6 * keys.length, `${skipped} entries were skipped`)
      const first = () => Array.from(store.range({ reverse, limit: 1 }))
      for (let i = 0; i < 20; i++) assert.equal(first().length, 1)
      assert.ok(Number(store.stats().details.rocksdbEntriesSkipped) < skipped + 100)
      await store.put('4000', '4000')
      await store.compact()
      assert.deepEqual(scan(), inOrder([0, 3000, 4000, 6000, 9000]))
    })
  })
}

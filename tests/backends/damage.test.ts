/** Damage to table backends that the matrix does not reach: the fields of B-tree pages, the scrub, and how much repair keeps. */

import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { open as openFile } from 'node:fs/promises'
import { describe, test } from 'node:test'
import { hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { type Table, TableBatch } from '@orbitkv/engine'
import { realClock, realDisk } from '@orbitkv/runtime'
import { type Backend, open, repairStore, type Store, verifyStore } from 'orbitkv'
import { eventually } from '../support/wait.ts'
import { isWholeMatrix, newDirectory, tableBackends, tables } from './backends.ts'

const config = { segmentBytes: 256 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
const keyOf = (index: number) => `key:${String(index).padStart(5, '0')}`
const keys = Array.from({ length: 2000 }, (_, index) => keyOf(index))

/** Every key is in the table and no longer in the log. Its value starts with a marker that compression leaves alone. */
async function filled(backend: Backend, options = {}): Promise<{ path: string; store: Store; marker: Buffer }> {
  const path = newDirectory()
  const store = await open(path, { ...config, backend, ...options })
  const random = new Random(1)
  const batch = store.batch()
  // Tables store large values apart from their keys.
  for (const key of keys) batch.put(key, random.bytes(key.endsWith('777') ? 5000 : 100))
  await batch.commit()
  await store.compact()
  return { path, store, marker: Buffer.from(store.get(keyOf(1000))!.subarray(40, 60)) }
}

/** In place, since the store may have the file open. */
async function flipMarker(path: string, marker: Buffer): Promise<void> {
  // An open store may still be deleting the inputs of its last compaction.
  const hasMarker = (file: string) => statSync(file).isFile() && readFileSync(file).includes(marker)
  const name = await eventually(() => {
    const names = globSync(`${path}/table/*`).filter(hasMarker)
    return names.length === 1 ? names[0] : undefined
  })
  const file = await openFile(name, 'r+')
  await file.write(Uint8Array.of(marker[0]! ^ 1), 0, 1, readFileSync(name).indexOf(marker))
  await file.close()
}

for (const backend of tableBackends) {
  describe(backend, () => {
    test('repair loses only the keys around a flipped bit, and says which', async (t) => {
      const { path, store, marker } = await filled(backend)
      await store.close()
      await flipMarker(path, marker)
      const target = newDirectory()
      const { lost } = await repairStore(path, { target, config })
      const repaired = await open(target, config)
      t.after(() => repaired.close())
      const missing = keys.filter((key) => repaired.get(key) === undefined)
      assert.ok(missing.includes(keyOf(1000)) && missing.length <= 80, `${missing.length} keys are lost`)
      const [after, before] = [lost[0]!.keys!.after!, lost[0]!.keys!.before!].map((key) => Buffer.from(key).toString())
      assert.ok(lost.length === 1 && missing.every((key) => key > after && key < before), `${after} to ${before}`)
    })

    test('repair needs no manifest or root', async (t) => {
      const { path, store } = await filled(backend)
      await store.close()
      for (const file of globSync(`${path}/{orbit.json,table/{manifest,MANIFEST-*,OPTIONS-*,root}}`)) rmSync(file)
      const target = newDirectory()
      assert.deepEqual((await repairStore(path, { target, config })).lost, [])
      const repaired = await open(target, config)
      t.after(() => repaired.close())
      assert.equal([...repaired.range()].length, keys.length)
    })

    test('the scrub finds damage that a cache hides, and backups then refuse', async (t) => {
      // Only the wait for the next pass is shortened.
      const after = (ms: number, run: () => void) => realClock.after(ms > 60_000 ? 50 : ms, run)
      const clock = Object.assign(Object.create(realClock), { after })
      const { path, store, marker } = await filled(backend, { clock, scrubEveryMs: 20 * 86_400_000 })
      t.after(() => store.close())
      await eventually(() => store.stats().details.scrubbedBytes)
      assert.equal(store.health.status, 'ok')
      await flipMarker(path, marker)
      await eventually(() => store.health.status === 'damaged')
      await assert.rejects(store.backup(newDirectory()), /damaged/)
    })
  })
}

test('rocksdb: a MANIFEST record whose type is damaged is reported, and repair loses nothing', async (t) => {
  const { path, store } = await filled('rocksdb')
  await store.close()
  const [file] = globSync(`${path}/table/MANIFEST-*`) as [string]
  const bytes = readFileSync(file)
  const offset = 7 + bytes.readUInt16LE(4)
  // RocksDB itself would never return from opening these.
  for (const type of [5, 6, 7, 8, 11, 131]) {
    writeFileSync(file, bytes.fill(type, offset + 6, offset + 7))
    await assert.rejects(open(path, config), { code: 'engine.corrupt' })
    await assert.rejects(tables.rocksdb({ directory: `${path}/table`, disk: realDisk(), clock: realClock }), {
      code: 'engine.corrupt',
    })
    assert.deepEqual((await verifyStore(path)).faults, [{ file, offset, problem: 'a record has an invalid type' }])
  }
  const target = newDirectory()
  assert.deepEqual((await repairStore(path, { target, config })).lost, [])
  const repaired = await open(target, config)
  t.after(() => repaired.close())
  assert.equal([...repaired.range()].length, keys.length)
})

test('rocksdb: damage to the name of an option for blocks is not taken for a held lock', async () => {
  const { path, store } = await filled('rocksdb')
  await store.close()
  for (const file of globSync(`${path}/table/OPTIONS-*`)) {
    writeFileSync(file, readFileSync(file, 'utf8').replace(' block_align', ' block_!lign'))
  }
  await assert.rejects(open(path, config), { code: 'engine.corrupt' })
  assert.equal((await verifyStore(path)).faults.length, 1)
  assert.deepEqual((await repairStore(path, { target: newDirectory(), config })).lost, [])
})

describe('btree pages', () => {
  const pageBytes = 4096
  const context = (directory: string) => ({ directory, disk: realDisk(), clock: realClock })

  /** Returns whether any read failed. Reads that succeed must be correct. */
  function readAll(table: Table): boolean {
    const scan = (reverse: boolean) => () => {
      const cursor = table.cursor({ start: Buffer.from('a'), end: Buffer.from('z'), reverse })
      const found: string[] = []
      while (cursor.next()) found.push(`${Buffer.from(cursor.key)} ${cursor.value[0]}`)
      assert.equal((reverse ? found.reverse() : found).join(), expected.join())
    }
    const expected = keys.slice(0, 300).map((key) => `${key} 2`)
    const gets = keys.slice(0, 300).map((key) => () => assert.equal(table.get(Buffer.from(key), 0, key.length)?.[0], 2))
    const failures = [...gets, scan(false), scan(true)].filter((read) => {
      try {
        read()
        return false
      } catch (error) {
        if (!hasCode(error, 'engine.corrupt')) throw error
        return true
      }
    })
    return failures.length > 0
  }

  for (const seed of seedsFor('btree-pages', { kept: [], fresh: 1 })) {
    test(`a flipped bit in a header, slot, key or child pointer is harmless or reported, seed ${seed}`, async () => {
      const directory = newDirectory()
      mkdirSync(directory)
      const table = await tables.btree(context(directory))
      // The second round leaves valid, outdated pages for a damaged pointer to reach.
      for (const round of [1, 2]) {
        const batch = new TableBatch()
        for (const key of keys.slice(0, 300))
          batch.put(Buffer.from(key), Buffer.alloc(key.endsWith('77') ? 5000 : 60, round))
        table.write(batch)
        await table.flush()
      }
      await table.close()
      const bytes = readFileSync(`${directory}/data.mdb`)
      const random = new Random(seed)
      const pages = Array.from({ length: bytes.length / pageBytes - 2 }, (_, index) => (index + 2) * pageBytes)
      const branches = pages.filter((page) => bytes[page + 18] === 1)
      let named = 0
      for (let trial = 0; trial < (isWholeMatrix ? 5000 : 150); trial++) {
        const page = random.pick(random.chance(2) ? branches : pages)
        const node = 24 + (bytes.readUInt16LE(page + 24 + 2 * random.below(6)) % 4050)
        const at = page + (random.chance(3) ? random.below(48) : node + random.below(17))
        const flipped = Buffer.from(bytes).fill(bytes[at]! ^ (1 << random.below(8)), at, at + 1)
        writeFileSync(`${directory}/data.mdb`, flipped)
        const damaged = await tables.btree({ ...context(directory), readOnly: true }).catch((error) => {
          assert.equal(error.code, 'engine.corrupt')
        })
        if (damaged === undefined) continue
        const hasFailed = readAll(damaged)
        assert.equal((await damaged.verify!()).faults.length > 0, hasFailed, `verify agrees about byte ${at}`)
        named += Number(hasFailed)
        await damaged.close()
      }
      assert.ok(named > 20, `${named} flips were reported`)
    })
  }
})

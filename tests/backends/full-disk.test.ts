/** A real file system that fills up, with default settings. A simulated disk cannot hold the files of a native table. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFileSync, cpSync, mkdirSync, rmSync, statfsSync } from 'node:fs'
import { test } from 'node:test'
import { hasCode, MiB, minute } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { type OpenOptions, open, type PutOptions, type Store } from 'orbitkv'
import { eventually } from '../support/wait.ts'
import { isWholeMatrix, newDirectory, tableBackends } from './backends.ts'

const diskBytes = 64 * MiB
const valueBytes = 30_000
const newValue = () => randomBytes(valueBytes)

/** Puts values that do not compress until one is refused, and returns their keys. */
async function fill(
  store: Store,
  keyOf: (i: number) => string,
  countMax = diskBytes / valueBytes,
  options: PutOptions = {},
): Promise<string[]> {
  const keys: string[] = []
  try {
    while (keys.length < countMax) {
      await store.put(keyOf(keys.length), newValue(), options)
      keys.push(keyOf(keys.length))
    }
  } catch (error) {
    if (!hasCode(error, 'engine.full')) throw error
  }
  return keys
}

/** Fills the disk, and then the space that compaction frees. */
async function fillWhole(store: Store): Promise<string[]> {
  const keys = await fill(store, (i) => `first${i}`)
  await store.compact()
  return [...keys, ...(await fill(store, (i) => `second${i}`))]
}

async function assertHolds(store: Store, keys: readonly string[]): Promise<void> {
  assert.equal(store.owner.count(0), keys.length)
  for (const key of keys) assert.equal(store.get(key)?.length, valueBytes, key)
  assert.deepEqual([(await store.verify()).faults, store.health.status], [[], 'ok'])
}

interface SmallDisk {
  readonly path: string
  open(options?: OpenOptions): Promise<Store>
  /** Simulates another program using every free byte. Returns a function that frees them. */
  takeRest(): () => void
}

for (const backend of isWholeMatrix ? tableBackends : (['lsm_tree'] as const)) {
  // LMDB reuses its pages, but never gives them back.
  const shrinks = backend !== 'btree'
  const diskTest = (name: string, body: (disk: SmallDisk) => Promise<void>) =>
    test(`${backend}: ${name}`, async (t) => {
      const root = newDirectory()
      mkdirSync(root)
      if (spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes}`, 'tmpfs', root]).status !== 0) {
        return t.skip('mounting a tmpfs needs root')
      }
      const [path, other] = [`${root}/store`, `${root}/other`]
      let store: Store | undefined
      t.after(() => Promise.resolve(store?.close()).finally(() => spawnSync('umount', ['--lazy', root])))
      await body({
        path,
        async open(options) {
          store = await open(path, { backend, ...options })
          return store
        },
        takeRest() {
          // The store's own thread may delete a file meanwhile.
          do assert.throws(() => appendFileSync(other, Buffer.alloc(diskBytes)), { code: 'ENOSPC' })
          while (statfsSync(root).bavail > 0)
          return () => rmSync(other)
        },
      })
    })

  diskTest('on a disk that it filled, every delete works and puts resume unaided', async (disk) => {
    let store = await disk.open()
    const keys = await fillWhole(store)
    assert.ok(keys.length * valueBytes > diskBytes / 5, `${keys.length} values fit`)

    const kept = keys.filter((_, i) => i % 2 === 1)
    for (const key of keys.filter((_, i) => i % 2 === 0)) assert.equal(await store.delete(key), true)
    for (let round = 0; kept.length < 0.75 * keys.length; round++) {
      await eventually(async () => kept.length < kept.push(...(await fill(store, (i) => `new${round}-${i}`))))
    }
    await store.close()

    store = await disk.open()
    await assertHolds(store, kept)
    for (const key of kept) assert.equal(await store.delete(key), true)
    await eventually(() => store.put('again', newValue()))
  })

  diskTest('deletes work after a compaction has used up the reserve', async (disk) => {
    const store = await disk.open()
    const keys = await fill(store, (i) => `old${i}`, 200)
    disk.takeRest()
    keys.push(...(await fill(store, (i) => `more${i}`)))
    await store.compact().catch((error) => assert.equal(error.code, 'engine.full'))
    const free = disk.takeRest()
    for (const key of keys) assert.equal(await store.delete(key), true)
    free()
    await eventually(() => store.put('back', newValue()))
  })

  if (!isWholeMatrix) continue

  diskTest('puts resume once another program frees the disk', async (disk) => {
    const store = await disk.open()
    const keys = await fill(store, (i) => `old${i}`, 100)
    const free = disk.takeRest()
    keys.push(...(await fill(store, (i) => `more${i}`)))
    await assert.rejects(store.put('refused', newValue()), { code: 'engine.full', retry: 'later' })
    for (const key of keys.splice(0, 10)) assert.equal(await store.delete(key), true)
    await assertHolds(store, keys)
    free()
    await eventually(() => store.put('back', newValue()))
    await store.compact()
    await assertHolds(store, [...keys, 'back'])
  })

  diskTest('deleting every key frees a disk that another program filled', async (disk) => {
    const store = await disk.open()
    const keys = await fill(store, (i) => `old${i}`, 400)
    await store.compact()
    const free = disk.takeRest()
    keys.push(...(await fill(store, (i) => `more${i}`)))
    for (const key of keys) assert.equal(await store.delete(key), true)
    if (!shrinks) free()
    await eventually(() => store.put('back', newValue()))
    await assertHolds(store, ['back'])
  })

  for (const ending of ['closed', 'killed']) {
    diskTest(`a store that was ${ending} opens on a full disk`, async (disk) => {
      let store = ending === 'closed' ? await disk.open() : await open(newDirectory(), { backend })
      const keys = await fill(store, (i) => `old${i}`, 200)
      await store.compact()
      keys.push(...(await fill(store, (i) => `unflushed${i}`, 50)))
      if (ending === 'killed') cpSync(store.path, disk.path, { recursive: true })
      const free = disk.takeRest()
      await store.close()

      store = await disk.open()
      await assertHolds(store, keys)
      assert.equal(await store.delete(keys.pop() as string), true)
      await store.close()
      free()
      store = await disk.open()
      await store.put('back', newValue())
      await assertHolds(store, [...keys, 'back'])
    })
  }

  diskTest('keys expire on a full disk, and puts resume', async (disk) => {
    // Keys that expired before the disk was filled would leave no space to gain.
    let skippedMs = 0
    const now = () => realClock.now() + skippedMs
    const monotonic = () => realClock.monotonic() + skippedMs
    const store = await disk.open({ clock: { ...realClock, now, monotonic } })
    const ttl = 10 * minute
    const keys = await fill(store, (i) => `old${i}`, 400, { ttl })
    await store.compact()
    const free = disk.takeRest()
    assert.equal(store.stats().keysExpired, 0)
    skippedMs = ttl
    await eventually(() => store.stats().keysExpired === keys.length)
    if (!shrinks) free()
    await eventually(() => store.put('back', newValue()))
    await assertHolds(store, ['back'])
  })

  diskTest('old history yields before overwrites are refused, and recent history stays', async (disk) => {
    const store = await disk.open()
    const count = Math.floor((3 * diskBytes) / valueBytes)
    assert.equal((await fill(store, (i) => `doc${i % 10}`, count)).length, count)
    assert.ok(store.stats().historyRevisionsYielded > count / 2)
    assert.equal(store.get('doc0', { at: count - 1 })?.length, valueBytes)
  })

  for (const holder of ['a snapshot', 'historyYields: false']) {
    diskTest(`${holder} keeps history, and overwrites are refused instead`, async (disk) => {
      const store = await disk.open({ historyYields: holder === 'a snapshot' })
      const at = await store.put('doc', 'first')
      if (holder === 'a snapshot') store.snapshot()
      assert.ok((await fill(store, () => 'doc')).length < diskBytes / valueBytes)
      assert.equal(store.get('doc', { at })?.length, 5)
    })
  }
}

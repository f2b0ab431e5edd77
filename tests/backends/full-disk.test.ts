/** A real file system that fills up, with default settings: deletes work, and give their space back. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { test } from 'node:test'
import { hasCode, MiB } from '@orbitkv/base'
import { open, type Store } from 'orbitkv'
import { eventually } from '../cluster/harness.ts'
import { isWholeMatrix, newDirectory, tableBackends } from './backends.ts'

const diskBytes = 64 * MiB
const valueBytes = 30_000

/** Puts values that do not compress until one is refused, and returns their keys. */
async function fill(store: Store, prefix: string): Promise<string[]> {
  for (const keys: string[] = []; ; ) {
    const key = `${prefix}${keys.length}`
    try {
      await store.put(key, randomBytes(valueBytes))
    } catch (error) {
      if (hasCode(error, 'engine.full')) return keys
      throw error
    }
    keys.push(key)
  }
}

/** Fills the disk, and again with what compaction then frees. */
async function fillWhole(store: Store, prefix: string): Promise<string[]> {
  const keys = await fill(store, `${prefix}a`)
  await store.compact()
  return [...keys, ...(await fill(store, `${prefix}b`))]
}

for (const backend of isWholeMatrix ? tableBackends : (['lsm_tree'] as const)) {
  test(`${backend}: on a full disk every delete works, and puts resume unaided`, async (t) => {
    if (backend === 'rocksdb') return t.skip('puts may not resume on rocksdb: docs/operating/backends.md')
    const path = newDirectory()
    mkdirSync(path)
    if (spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes}`, 'tmpfs', path]).status !== 0) {
      return t.skip('mounting a tmpfs needs root')
    }
    let store: Store
    t.after(() => Promise.resolve(store?.close()).finally(() => spawnSync('umount', ['--lazy', path])))
    store = await open(`${path}/store`, { backend })
    const keys = await fillWhole(store, 'old')
    t.diagnostic(`${Math.round((100 * keys.length * valueBytes) / diskBytes)}% of the disk held values`)
    assert.ok(keys.length * valueBytes > diskBytes / 4, `${keys.length} values fit`)

    const kept = keys.filter((_, i) => i % 2 === 1)
    for (const key of keys.filter((_, i) => i % 2 === 0)) assert.equal(await store.delete(key), true)
    for (let round = 0; kept.length < 0.75 * keys.length; round++) {
      await eventually(async () => kept.length < kept.push(...(await fill(store, `new${round}-`))))
    }
    await store.close()

    store = await open(`${path}/store`)
    assert.deepEqual([store.owner.count(0), (await store.verify()).faults], [kept.length, []])
    for (const key of kept) assert.equal(await store.delete(key), true)
    await eventually(() => store.put('again', randomBytes(valueBytes)))
    assert.equal(store.stats().details.poisoned, '')
  })
}

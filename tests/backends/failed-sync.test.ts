/** Failed syncs on real files. The writes of ext4 over a loop device fail while the backing file is immutable. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { TableBatch } from '@orbitkv/engine'
import { diskErrors, realClock, realDisk } from '@orbitkv/runtime'
import { open, type Store } from 'orbitkv'
import { newDirectory, tableBackends, tables } from './backends.ts'

const run = (program: string, ...args: string[]): void => void execFileSync(program, args)

const cases = [
  ...(['mmap', ...tableBackends] as const).map((backend) => ({ backend, directCommits: 'off' as const })),
  ...(['mmap', 'lsm_tree'] as const).map((backend) => ({ backend, directCommits: 'on' as const })),
]

for (const { backend, directCommits } of cases) {
  const failure = directCommits === 'on' ? 'direct write' : 'sync'
  test(`${backend}: what a store reads and writes after a failed ${failure} is on the disk`, async (t) => {
    const root = newDirectory()
    const [image, mountPoint] = [`${root}/image`, `${root}/mount`]
    mkdirSync(mountPoint, { recursive: true })
    // A journal commit during the outage would make the file system read-only, so none is due by itself.
    const mount = () => run('mount', '-o', 'loop,commit=600', image, mountPoint)
    try {
      run('mkfs.ext4', '-q', '-b', '4096', '-E', 'lazy_itable_init=0,lazy_journal_init=0', image, '256M')
      for (const attribute of ['+i', '-i']) run('chattr', attribute, image)
      mount()
    } catch {
      return t.skip('it needs root, mkfs.ext4, chattr and a loop device')
    }
    let store: Store | undefined
    t.after(() => Promise.resolve(store?.close()).finally(() => spawnSync('umount', ['--lazy', mountPoint])))
    const reopen = async (whileClosed = (): void => {}): Promise<Store> => {
      await store?.close()
      whileClosed()
      store = await open(`${mountPoint}/store`, { backend, directCommits, syncOnLoop: directCommits === 'off' })
      return store
    }
    const values = { before: randomBytes(40 * KiB), failed: randomBytes(40 * KiB), after: randomBytes(40 * KiB) }

    const first = await reopen()
    await first.put('before', values.before)
    run('sync', '--file-system', mountPoint)
    run('chattr', '+i', image)
    try {
      await assert.rejects(first.put('failed', values.failed), { code: 'engine.poisoned' })
    } finally {
      run('chattr', '-i', image)
    }

    // A failed sync leaves the batch in the page cache, where recovery finds it. A failed direct write leaves nothing.
    const second = await reopen()
    const isKept = directCommits === 'off'
    assert.equal(values.failed.equals(second.get('failed') ?? new Uint8Array()), isKept)
    await second.put('after', values.after)

    const third = await reopen(() => {
      run('umount', mountPoint)
      mount()
    })
    assert.deepEqual([third.health.status, (await third.verify()).faults], ['ok', []])
    for (const [key, value] of Object.entries(values)) {
      if (key !== 'failed' || isKept) assert.deepEqual(Buffer.from(third.get(key)!), value, key)
    }
  })
}

test('btree: a blocking sync sees an error that a running sync has already taken', async () => {
  // Linux reports each error once to every open file.
  let errors = 0
  const disk = realDisk()
  const openFile = disk.open.bind(disk)
  disk.open = (path, mode) => {
    const file = openFile(path, mode)
    if (!path.endsWith('data.mdb')) return file
    let errorsSeen = errors
    const trySync = (): boolean => {
      if (errorsSeen === errors) return true
      errorsSeen = errors
      throw diskErrors.failed({ operation: 'sync', path, reason: 'EIO' })
    }
    return Object.assign(file, { trySync, sync: async () => void trySync() })
  }
  const directory = newDirectory()
  mkdirSync(directory)
  const table = await tables.btree({ disk, directory, clock: realClock })
  const batch = new TableBatch()
  for (let key = 0; key < 4096; key++) batch.put(Buffer.from(`key-${key}`), Buffer.from('v'))
  errors++
  // The first write starts a flush. The writer never yields, so a later one must flush by blocking.
  assert.throws(
    () => {
      for (let count = 0; count < 10; count++) table.write(batch)
    },
    { code: 'engine.poisoned' },
  )
  await table.close()
})

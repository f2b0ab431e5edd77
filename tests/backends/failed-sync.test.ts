/** Real write errors, on ext4 over a loop device. Its writes fail while the backing file is immutable. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { open, type Store } from 'orbitkv'
import { newDirectory, tableBackends } from './backends.ts'

const run = (program: string, ...args: string[]): void => void execFileSync(program, args)

for (const backend of ['mmap', ...tableBackends] as const) {
  test(`${backend}: what a store reads and writes after a failed sync is on the disk`, async (t) => {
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
      store = await open(`${mountPoint}/store`, { backend })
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

    // The batch is only in the page cache, where recovery finds it.
    const second = await reopen()
    assert.deepEqual(Buffer.from(second.get('failed')!), values.failed)
    await second.put('after', values.after)

    const third = await reopen(() => {
      run('umount', mountPoint)
      mount()
    })
    assert.deepEqual([third.health.status, (await third.verify()).faults], ['ok', []])
    for (const [key, value] of Object.entries(values)) assert.deepEqual(Buffer.from(third.get(key)!), value, key)
  })
}

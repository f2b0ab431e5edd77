/** A removed file is freed in pieces, and never while anyone can still read it. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { describe, type TestContext, test } from 'node:test'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { native } from '@orbitkv/native'
import { realClock } from './clock.ts'
import { overrideDisk } from './override-disk.ts'
import { realDisk } from './real-disk.ts'
import { RemovedFiles } from './removed-files.ts'

const content = Buffer.alloc(4 * MiB, 7)
const isSupported =
  native !== undefined && process.platform === 'linux' && [0xef53, 0x58465342].includes(fs.statfsSync(tmpdir()).type)

function sceneOf(t: TestContext, freeBytes: (steps: unknown[]) => number = () => 100 * GiB) {
  const folder = fs.mkdtempSync(`${tmpdir()}/orbit-removed-`)
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const path = `${folder}/file`
  fs.writeFileSync(path, content)
  const steps: unknown[] = []
  const disk = overrideDisk(realDisk(), {
    freeBytes: () => freeBytes(steps),
    syncDirectory: async () => void steps.push('sync'),
  })
  const shrinkRemoved = (fd: number, size: number) =>
    native!.shrinkRemoved(fd, size).then(() => void steps.push(fs.fstatSync(fd).size / KiB))
  const files = new RemovedFiles({ shrinkRemoved }, disk, realClock)
  const openCount = (): number => fs.readdirSync('/proc/self/fd').length
  async function remove(name = path, unlink = async () => fs.unlinkSync(name)): Promise<unknown[]> {
    const before = openCount()
    try {
      await files.remove(name, unlink)
    } finally {
      while (openCount() > before) await realClock.sleep(1)
    }
    return steps
  }
  return { path, remove }
}

describe('a removed file', { skip: !isSupported && 'it needs the addon, and ext4 or XFS' }, () => {
  test('shrinks in pieces once its removal is durable', async (t) => {
    assert.deepEqual(await sceneOf(t).remove(), ['sync', 3584, 3072, 2560, 2048, 1536, 1024, 512, 0])
  })

  test('is freed at once if space is or becomes short', async (t) => {
    assert.deepEqual(await sceneOf(t, () => 30 * MiB).remove(), [])
    assert.deepEqual(await sceneOf(t, ({ length }) => (length < 2 ? 100 * GiB : 0)).remove(), ['sync', 3584])
  })

  test('stays whole for a reader that has it open', async (t) => {
    const { path, remove } = sceneOf(t)
    const fd = fs.openSync(path, 'r')
    await remove()
    assert.ok(content.equals(fs.readFileSync(fd)))
    fs.closeSync(fd)
  })

  test('stays whole for a mapping whose descriptor is closed', async (t) => {
    const { path, remove } = sceneOf(t)
    const file = realDisk().open(path, 'read')
    const mapping = file.map(0, content.length)
    file.close()
    await remove()
    assert.ok(content.equals(mapping.bytes))
    mapping.release()
  })

  for (const link of ['linkSync', 'symlinkSync'] as const) {
    test(`stays whole if only a name from ${link} is removed`, async (t) => {
      const { path, remove } = sceneOf(t)
      fs[link](path, `${path}.other`)
      await remove(`${path}.other`)
      assert.ok(content.equals(fs.readFileSync(path)))
    })
  }

  test('stays whole if the removal fails', async (t) => {
    const { path, remove } = sceneOf(t)
    await assert.rejects(
      remove(path, () => Promise.reject(new Error('refused'))),
      /refused/,
    )
    assert.ok(content.equals(fs.readFileSync(path)))
  })
})

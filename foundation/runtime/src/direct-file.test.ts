/** Direct writes on the native disk, read back through Node's own file functions. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { KiB, MiB } from '@orbitkv/base'
import type { DirectFile } from './disk.ts'
import { realDisk } from './real-disk.ts'

const directory = mkdtempSync(join(tmpdir(), 'orbit-direct-'))
after(() => rmSync(directory, { recursive: true }))
let files = 0

function create(bytes: number, folder = directory): { path: string; file: DirectFile | undefined } {
  const path = join(folder, String(files++))
  writeFileSync(path, Buffer.alloc(bytes, 1))
  return { path, file: realDisk().openDirect?.(path) }
}

const probe = create(0).file
probe?.close()
const skip = probe === undefined && 'it needs the addon, Linux, and ext4 or XFS'

test('writes to several files store a copy of their bytes, followed by zeros', { skip }, async () => {
  const opened = [4 * KiB, 68 * KiB, 3 * MiB].map((length) => ({ ...create(length + 16 * KiB), length }))
  const idle = create(0).file!
  const checks = opened.map(async ({ path, file, length }) => {
    const bytes = randomBytes(length + 1).subarray(1)
    const expected = Buffer.concat([Buffer.alloc(4 * KiB, 1), bytes, Buffer.alloc(8 * KiB), Buffer.alloc(4 * KiB, 1)])
    const written = file!.write(bytes, length, 4 * KiB, 8 * KiB)
    bytes.fill(2)
    await written
    assert.ok(readFileSync(path).equals(expected))
    file!.close()
  })
  await Promise.all(checks)
  idle.close()
})

test('starting a write does not put the thread to sleep, even if the disk completes it at once', { skip }, async () => {
  const sleeps = (): number =>
    Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(readFileSync('/proc/thread-self/status', 'latin1'))![1])
  const file = create(4 * KiB).file!
  let blocked = 0
  for (let i = 0; i < 300; i++) {
    const before = sleeps()
    const written = file.write(Buffer.alloc(4 * KiB), 4 * KiB, 0, 0)
    if (sleeps() > before) blocked++
    await written
  }
  file.close()
  // A few calls wait for memory or for the device's queue. Those that flush the disk would be 10% on a busy machine.
  assert.ok(blocked < 15, `${blocked}`)
})

test('wait and close end a write before they return', { skip }, async () => {
  for (const end of ['wait', 'close'] as const) {
    const { path, file } = create(4 * KiB)
    const written = file!.write(Buffer.alloc(4 * KiB, 7), 4 * KiB, 0, 0)
    file![end]()
    assert.equal(readFileSync(path)[0], 7)
    await written
    file!.close()
    assert.throws(() => file!.wait(), { code: 'disk.closed' })
  }
})

test('a write that the kernel refuses fails its promise and wait, and no other write', { skip }, async () => {
  const [bad, good] = [create(8 * KiB).file!, create(8 * KiB).file!]
  const refused = assert.rejects(bad.write(Buffer.alloc(4 * KiB), 4 * KiB, 1, 0), { code: 'disk.failed' })
  await Promise.all([refused, good.write(Buffer.alloc(4 * KiB), 4 * KiB, 0, 0)])
  assert.throws(() => bad.wait(), { code: 'disk.failed' })
  for (const file of [bad, good]) file.close()
})

test('tmpfs, and files beyond the limit of a thread, have no direct writes', { skip }, () => {
  const inMemory = mkdtempSync('/dev/shm/orbit-direct-')
  const { file } = create(0, inMemory)
  rmSync(inMemory, { recursive: true })
  const many = Array.from({ length: 257 }, () => create(0).file)
  for (const one of many) one?.close()
  assert.deepEqual([file, many.indexOf(undefined)], [undefined, 256])
})

test('ext3, which cannot allocate space, has no direct writes', { skip }, (t) => {
  const [image, mountPoint] = [join(directory, 'ext3'), mkdtempSync(join(directory, 'mount-'))]
  try {
    execFileSync('mkfs.ext3', ['-q', '-b', '4096', image, '16M'])
    execFileSync('mount', ['-o', 'loop', image, mountPoint])
  } catch {
    return t.skip('it needs root, mkfs.ext3 and a loop device')
  }
  t.after(() => spawnSync('umount', ['--lazy', mountPoint]))
  const { file } = create(64, mountPoint)
  file?.close()
  assert.equal(file, undefined)
})

test('a thread may end with a write queued', { skip }, async () => {
  const source = `
    const { realDisk } = await import(${JSON.stringify(import.meta.resolve('./real-disk.ts'))})
    const [file] = ${JSON.stringify([0, 1].map(() => join(directory, 'thread')))}.map((path) => realDisk().openDirect(path))
    await file.write(new Uint8Array(4096), 4096, 0, 0)
    void file.write(new Uint8Array(4096), 4096, 0, 0)
    process.exit(3)`
  writeFileSync(join(directory, 'thread'), Buffer.alloc(4 * KiB))
  const worker = new Worker(new URL(`data:text/javascript,${encodeURIComponent(source)}`))
  assert.deepEqual(await once(worker, 'exit'), [3])
})

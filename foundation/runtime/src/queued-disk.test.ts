/** The disk that queues its writes. This file needs its own process, since the queue stays with the thread. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { changeNow } from './disk.ts'
import { diskSuite } from './disk-suite.ts'
import { realDisk } from './real-disk.ts'

const disk = realDisk({ queuesWrites: true })
const bytes = new Uint8Array(4096).fill(7)

function folderOf(t: TestContext): string {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-queued-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  return folder
}

const hasQueues = disk.kind === 'native' && process.platform === 'linux'

test('writes are queued wherever the addon can do so', (t) => {
  const file = disk.open(join(folderOf(t), 'file'), 'create')
  assert.equal(file.written !== undefined, hasQueues)
  file.close()
})

if (hasQueues) {
  diskSuite('queued', () => {
    const root = fs.mkdtempSync(join(tmpdir(), 'orbit-queued-'))
    return { disk, root, remove: () => fs.rmSync(root, { recursive: true }) }
  })

  test('a failed write is reported by the next sync, and at once within `changeNow`', async () => {
    const device = disk.open('/dev/full', 'write')
    device.write(bytes, 0, bytes.length, 0)
    assert.throws(() => changeNow(device, () => device.write(bytes, 0, 1, 0)), { code: 'disk.full' })
    await assert.rejects(device.sync(), { code: 'disk.full' }, 'the blocking write did not take the earlier failure')
    device.close()
  })

  test('a file whose creation failed is created by its next write', async (t) => {
    const folder = join(folderOf(t), 'folder')
    const path = join(folder, 'file')
    // The directory passes the check before the creation, and is gone when that runs.
    const check = t.mock.method(fs, 'accessSync', () => {})
    const file = disk.open(path, 'create')
    check.mock.restore()
    await assert.rejects(file.sync(), { code: 'disk.not_found' })
    fs.mkdirSync(folder)
    file.write(bytes, 0, bytes.length, 0)
    await file.sync()
    assert.deepEqual(fs.readFileSync(path), Buffer.from(bytes))
    file.close()
  })

  const skip = spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed'
  test('an allocation writes zeros where the system has no call for it', { skip }, (t) => {
    const path = join(folderOf(t), 'file')
    const program = `
      const { realDisk } = await import(${JSON.stringify(new URL('./real-disk.ts', import.meta.url).href)})
      const file = realDisk({ queuesWrites: true }).open(process.argv[1], 'create')
      file.write(Uint8Array.of(7), 0, 1, 0)
      file.allocate(1, 100_000)
      await file.sync()`
    const failing = ['-f', '-o', '/dev/null', '-e', 'trace=fallocate', '-e', 'inject=fallocate:error=ENOSYS']
    const node = [process.execPath, '--conditions=orbit-source', '--input-type=module', '-e', program, path]
    execFileSync('strace', [...failing, ...node])
    assert.deepEqual(fs.readFileSync(path), Buffer.concat([Buffer.of(7), Buffer.alloc(100_000)]))
  })

  test('a mapping shows a write at once, although others are queued before it', (t) => {
    const file = disk.open(join(folderOf(t), 'file'), 'create')
    file.write(bytes, 0, bytes.length, 0)
    const mapping = file.map(0, bytes.length)
    for (let block = 1; block < 500; block++) file.write(bytes, 0, bytes.length, block * bytes.length)
    file.write(Uint8Array.of(9), 0, 1, 0)
    assert.equal(mapping.bytes[0], 9)
    mapping.release()
    file.close()
  })

  test('a write owns its bytes, and outlives the closing of its file', async (t) => {
    const path = join(folderOf(t), 'file')
    disk.open(path, 'create').close()
    const file = disk.open(path, 'write')
    const source = bytes.slice()
    for (let block = 0; block < 500; block++) file.write(source, 0, source.length, block * source.length)
    source.fill(0)
    file.close()
    await file.closed
    assert.deepEqual(fs.readFileSync(path), Buffer.alloc(500 * bytes.length, 7))
  })
}

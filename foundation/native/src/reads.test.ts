/** The pool of reading threads, and the questions about pages (c/reads.c). */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { Random } from '@orbitkv/base'
import { type NativeBinding, native, nativeProblem } from './index.ts'

const skip = native === undefined ? nativeProblem : process.platform !== 'linux' && 'it needs Linux'
const addon = native as NativeBinding

describe('reads', { skip }, () => {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-reads-'))
  const random = new Random(1)
  const content = random.bytes(1 << 20)
  fs.writeFileSync(join(folder, 'file'), content)
  const fd = fs.openSync(join(folder, 'file'), 'r')
  after(() => {
    fs.closeSync(fd)
    fs.rmSync(folder, { recursive: true })
  })

  test('thousands of reads of all sizes get their own bytes, and stop at the end of the file', async () => {
    const read = async (): Promise<void> => {
      const [offset, length] = [random.below(content.length + 100), random.below(random.chance(50) ? 300_000 : 5000)]
      const target = new Uint8Array(length + 3)
      const count = await addon.readAsync(fd, target, 3, length, offset)
      assert.equal(Buffer.compare(target.subarray(3, 3 + Number(count)), content.subarray(offset, offset + length)), 0)
    }
    await Promise.all(Array.from({ length: 3000 }, read))
  })

  test('a read that fails rejects alone, and invalid arguments throw', async () => {
    const directory = fs.openSync(folder, 'r')
    const bytes = new Uint8Array(8)
    const [failed, good] = [directory, fd].map((from) => addon.readAsync(from, bytes, 0, 8, 0) as Promise<number>)
    await assert.rejects(failed, { code: 'EISDIR', syscall: 'read' })
    assert.equal(await good, 8)
    fs.closeSync(directory)
    const invalid = { code: 'ERR_ORBITKV_ARGUMENT' }
    assert.throws(() => addon.readAsync(fd, bytes, 1, 8, 0), invalid)
    assert.throws(() => addon.readAsync(fd, bytes, 0, 8, -1), invalid)
    assert.throws(() => addon.isResident(bytes, 0, 9), invalid)
    assert.throws(() => addon.threadDiskReads(new Float64Array(1)), invalid)
  })

  test('a worker can be terminated with reads in flight', async () => {
    const source = `import('${new URL('index.ts', import.meta.url)}').then(({ native }) => {
      const read = () => native.readAsync(${fd}, new Uint8Array(65536), 0, 65536, 0).then(read)
      for (let i = 0; i < 500; i++) read()
      require('node:worker_threads').parentPort.postMessage('reading')
    })`
    const worker = new Worker(source, { eval: true })
    await once(worker, 'message')
    assert.equal(await worker.terminate(), 1)
  })

  test('a span is resident only if all of its pages are', () => {
    const bytes = new Uint8Array(addon.mapMemory(64 << 20))
    bytes.fill(1, 0, 2 << 20)
    assert.equal(addon.isResident(bytes, 5, (2 << 20) - 5), true)
    assert.equal(addon.isResident(bytes, 5, 32 << 20), false)
  })
})

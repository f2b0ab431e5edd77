/** Locks whose file was removed or whose holder is gone. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { native } from '@orbitkv/native'
import { removeUnverifiedLocks } from './lock-entries.ts'
import { realDisk } from './real-disk.ts'

const skip = process.platform !== 'linux' && 'needs /proc'
const disks = native === undefined ? [realDisk()] : [realDisk({ native: false }), realDisk()]
const locked = { code: 'disk.locked' }

function lockPath(context: TestContext): string {
  const directory = fs.mkdtempSync(join(tmpdir(), 'orbit-lock-'))
  context.after(() => fs.rmSync(directory, { recursive: true }))
  return join(directory, 'lock')
}

for (const holder of disks) {
  for (const other of disks) {
    test(`a ${holder.kind} lock whose file is removed keeps out a ${other.kind} writer`, { skip }, (context) => {
      const path = lockPath(context)
      const lock = holder.lock(path)
      fs.rmSync(path)
      assert.equal(other.isLocked(path), true)
      assert.throws(() => removeUnverifiedLocks([path]), locked)
      assert.throws(() => other.lock(path), locked)
      assert.throws(() => other.lock(path), locked, 'a refused attempt releases nothing')
      lock.release()
      other.lock(path).release()
    })
  }

  test(`the ${holder.kind} lock of a terminated worker is taken over`, { skip }, async (context) => {
    const path = lockPath(context)
    const source = `import(${JSON.stringify(import.meta.resolve('./real-disk.ts'))}).then(({ realDisk }) => {
      realDisk({ native: ${holder.kind === 'native'} }).lock(${JSON.stringify(path)})
      require('node:worker_threads').parentPort.on('message', () => {}).postMessage('locked')
    })`
    const worker = new Worker(source, { eval: true })
    context.after(() => worker.terminate())
    await once(worker, 'message')
    assert.throws(() => holder.lock(path), locked)
    await worker.terminate()
    holder.lock(path).release()
  })
}

/** Writing back early holds up a writer that outruns the disk, and hides no failure from the sync. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { native } from '@orbitkv/native'
import { MemoryDisk } from './memory-disk.ts'
import { NativeDisk } from './native-disk.ts'
import { WriteBack } from './write-back.ts'

const piece = new Uint8Array(1 * MiB)

test('a writer gets at most 4 MiB ahead of a write-back that has not ended', async () => {
  const sending = Promise.withResolvers<void>()
  const output = new WriteBack(
    Object.assign(new MemoryDisk().open('/file', 'create'), { writeBack: () => sending.promise }),
  )
  let count = 0
  while (output.backlog === undefined && count < 10) output.write(piece, 0, MiB, MiB * count++)
  assert.equal(count, 5)
  sending.resolve()
  await output.backlog
  assert.equal(output.backlog, undefined)
})

test('the sync reports the failure that a write-back has taken from the kernel', {
  skip: native === undefined && 'it needs the addon',
}, async (t) => {
  const folder = fs.mkdtempSync(`${tmpdir()}/orbit-write-back-`)
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const failures = [Object.assign(new Error('i/o error'), { code: 'EIO', syscall: 'sync_file_range' })]
  const writeBack = (fd: number) => (failures.length > 0 ? Promise.reject(failures.pop()) : native!.writeBack(fd))
  const file = new NativeDisk({ ...native!, writeBack }).open(`${folder}/file`, 'create')
  for (const offset of [0, MiB]) {
    file.write(piece, 0, MiB, offset)
    await file.writeBack!()
  }
  assert.equal(file.trySync(), false)
  await assert.rejects(file.sync(), { code: 'disk.failed' })
  await file.writeBack!()
  await file.sync()
  file.close()
})

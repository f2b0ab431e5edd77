/** A runtime that forbids external buffers, as Electron does. The addon loads there, and every mapping fails. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { nodeFlags } from '../support/process.ts'

const program = `
  const { dlopen } = process
  process.dlopen = (module, ...rest) => {
    dlopen(module, ...rest)
    const refuse = () => { throw new Error('map: this runtime refuses an external ArrayBuffer') }
    module.exports = { ...module.exports, map: refuse, mapShared: refuse, mapMemory: refuse }
  }
  const { open } = await import('orbitkv')
  for (const round of [0, 1]) {
    const store = await open(process.argv[1], { segmentBytes: 256 * 1024, zeroAheadBytes: 16 * 1024, imageBytesMax: 0 })
    for (let i = 0; i < 20; i++) await store.put(round + ':' + i, Buffer.alloc(50_000, i))
    await store.compact()
    console.log([...store.range()].length)
    await store.close()
  }`

test('a store grows beyond one segment and reopens, without a warning', (t) => {
  const args = [...nodeFlags, '--input-type=module', '-e', program, temporaryFolder(t).path]
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  assert.deepEqual({ stdout, stderr }, { stdout: '20\n40\n', stderr: '' })
})

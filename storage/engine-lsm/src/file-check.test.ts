/** The time and memory that a check takes of a file whose values compress well. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { FileCheck } from './file-check.ts'
import { OpenFiles } from './files/file-bytes.ts'
import { FileWriter } from './files/file-writer.ts'
import { RunSource } from './files/run-source.ts'
import { SortedFile } from './files/sorted-file.ts'
import type { Tuning } from './tuning.ts'

const count = 200
const entryBytes = 64 * KiB

async function writeFile(compresses: boolean) {
  const disk = new SimulatedDisk()
  disk.makeDirectory('/tree')
  const tuning = { compresses, bloomBitsPerKey: 10 } as Tuning
  const writer = new FileWriter(disk, '/tree', { number: 1, name: 'file', writtenAt: 0 }, tuning)
  for (let key = 0; key < count; key++)
    writer.add({
      bytes: new Uint8Array(entryBytes).fill(key),
      keyStart: 0,
      keyEnd: 1,
      valueStart: 1,
      valueEnd: entryBytes,
    })
  return { meta: await writer.finish(), openFiles: new OpenFiles(disk, '/tree') }
}

test('a check pauses by the bytes that it has decompressed', async () => {
  const { meta, openFiles } = await writeFile(true)
  let pauses = 0
  await new FileCheck(openFiles, async () => void pauses++).read([[meta]], { memtables: [], isOutdated: () => false })
  assert.ok(pauses >= (count * entryBytes) / (1024 * KiB), `${pauses} pauses`)
})

test('a run that is read once frees each large block that it has decompressed, and no other', async () => {
  for (const compresses of [true, false]) {
    const { meta, openFiles } = await writeFile(compresses)
    const source = new RunSource([new SortedFile(meta, openFiles)])
    const blocks: Uint8Array[] = []
    for (let hasEntry = source.seek(new Uint8Array(0)); hasEntry; hasEntry = source.next()) {
      const { bytes, keyStart, valueEnd } = source.entry
      assert.ok(Buffer.alloc(entryBytes, blocks.length).equals(bytes.subarray(keyStart, valueEnd)))
      blocks.push(bytes)
    }
    assert.deepEqual([blocks.length, blocks.filter(({ length }) => length > 0).length], [count, compresses ? 1 : count])
  }
})

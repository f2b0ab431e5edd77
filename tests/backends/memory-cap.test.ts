/** `lsm_tree` with four times as much data as its process may have memory. The page cache is not limited. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { KiB, MiB, Random } from '@orbitkv/base'
import { open } from 'orbitkv'
import { matrixOnly, newDirectory } from './backends.ts'

const capBytes = 320 * MiB
const valueBytes = 4 * KiB
const keyCount = (4 * capBytes) / valueBytes
const batchKeys = 256
const noise = Buffer.from(new Random(1).bytes(MiB + valueBytes))

const keyOf = (index: number) => `${(Math.imul(index, 0x9e3779b1) >>> 0).toString(16)}:${index}`
const valueOf = (index: number) => noise.subarray((3 * index) % MiB, ((3 * index) % MiB) + valueBytes)

function memoryBytes(field: 'VmData' | 'RssAnon'): number {
  return KiB * Number(new RegExp(`${field}:\\s*(\\d+)`).exec(readFileSync('/proc/self/status', 'utf8'))?.[1])
}

const skip = spawnSync('prlimit', ['--version']).status !== 0 && 'prlimit is not installed (Debian: util-linux)'

test('every value is read back, and memory stays under the cap', { skip: matrixOnly || skip }, async (t) => {
  const store = await open(newDirectory(), {
    backend: 'lsm_tree',
    durability: 'none',
    lsmTuning: 'write_heavy',
    lsmMemtableBytes: 16 * MiB,
    lsmCacheBytes: 16 * MiB,
    // The kernel counts the mappings of the retained log too.
    segmentBytes: 4 * MiB,
    garbageBytesMin: 16 * MiB,
    historyMs: 0,
  })
  t.after(() => store.close())
  await store.put('first', 'starts the compaction thread')
  await store.compact()
  // V8 reserves a gigabyte that it never touches, so the limit is what is reserved now plus the rest of the cap.
  const limitBytes = memoryBytes('VmData') + capBytes - memoryBytes('RssAnon')
  assert.equal(spawnSync('prlimit', [`--pid=${process.pid}`, `--data=${limitBytes}`]).status, 0)
  assert.throws(() => new ArrayBuffer(capBytes), RangeError)

  let peakBytes = 0
  const sample = async () => {
    peakBytes = Math.max(peakBytes, memoryBytes('RssAnon'))
    await new Promise(setImmediate)
  }
  for (let first = 0; first < keyCount; first += batchKeys, await sample()) {
    const batch = store.batch()
    for (let index = first; index < first + batchKeys; index++) batch.put(keyOf(index), valueOf(index))
    await batch.commit()
    while (store.stats().logBytes > 48 * MiB) await setTimeout(5)
  }
  for (let index = 0; index < keyCount; index++) {
    assert.ok(valueOf(index).equals(store.get(keyOf(index)) as Uint8Array), `the value of key ${index}`)
    if (index % batchKeys === 0) await sample()
  }
  const { tableBytes, fileIndexBytes } = store.stats().details
  t.diagnostic(`${tableBytes} bytes on disk, ${fileIndexBytes} of indexes, at most ${peakBytes} of private memory`)
  assert.ok(Number(tableBytes) > 3.9 * capBytes)
  assert.ok(peakBytes < capBytes)
})

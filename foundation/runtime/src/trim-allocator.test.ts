/** The return of the allocator's free pages. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { KiB, MiB, minute } from '@orbitkv/base'
import { native } from '@orbitkv/native'
import { ownMemoryBytes } from './memory-info.ts'
import { SimulatedClock } from './simulated/index.ts'
import { keepAllocatorTrimmed } from './trim-allocator.ts'

const hasGlibc = 'glibcVersionRuntime' in (process.report.getReport() as { header: object }).header
const skip = (native === undefined || !hasGlibc) && 'it needs the addon and glibc'

test('the memory of freed buffers returns within a minute, although live ones lie between them', {
  skip,
  timeout: 30_000,
}, async (t) => {
  const clock = new SimulatedClock()
  const trims = keepAllocatorTrimmed(clock)
  t.after(() => trims.cancel())
  const buffers = Array.from({ length: 2048 }, () => new Uint8Array(32 * KiB).fill(1))
  for (const [index, { buffer }] of buffers.entries()) if (index % 16 !== 15) buffer.transfer(0)
  const before = ownMemoryBytes()!
  await clock.advance(minute)
  while (before - ownMemoryBytes()! < 40 * MiB) await setTimeout(10, undefined, { signal: t.signal })
  assert.equal(buffers.at(-1)![0], 1)
})

/** The memory that the overlay keeps alive. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Overlay, type PendingVersion } from './overlay.ts'
import { Version } from './version.ts'

test('pending changes keep little more memory than they count, however many reads lie between them', () => {
  const overlay = new Overlay()
  const read = (number: number) => {
    const version = new Version(0, Uint8Array.of(number), 0, 1, 1000)
    version.bytes.fill(number, version.valueStart, version.valueStart + 1000)
    return version
  }
  for (let change = 0; change < 200; change++) {
    for (let reads = 0; reads < 100; reads++) read(255)
    const pending = overlay.add(String(change), change, read(change), change % 2 === 0 ? read(change) : undefined)
    if (change % 2 === 1) overlay.link(pending, read(change))
  }
  const versions = (overlay.queue as PendingVersion[]).flatMap(({ version, previous }) => [version, previous!])
  for (const [index, { bytes, keyStart, valueStart }] of versions.entries())
    assert.ok(bytes.subarray(keyStart, valueStart + 1000).every((byte) => byte === index >> 1))
  const keptBytes = [...new Set(versions.map(({ bytes }) => bytes))].reduce((sum, { length }) => sum + length, 0)
  assert.ok(keptBytes < 1.5 * overlay.bytes, `${keptBytes} bytes are kept for ${overlay.bytes}`)
})

/** The age limit of a log segment. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { minute } from '@orbitkv/base'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { open } from './open.ts'

test('the log rotates by time only if asked to, and not while it is idle', async () => {
  for (const [segmentMs, expected] of [
    [0, 1],
    [10 * minute, 3],
  ]) {
    const disk = new MemoryDisk()
    const clock = new SimulatedClock()
    const options = { disk, clock, segmentMs, compaction: false }
    const store = await open('/store', options)
    for (const [index, minutes] of [30, 9, 1, 9, 60].entries()) {
      clock.advance(minutes * minute)
      await store.put(`key${index}`, 'value')
    }
    await store.close()
    assert.equal(disk.list('/store/log-00').filter((name) => name.endsWith('.log')).length, expected)
    const reopened = await open('/store', options)
    assert.equal([...reopened.range()].length, 5)
    await reopened.close()
  }
})

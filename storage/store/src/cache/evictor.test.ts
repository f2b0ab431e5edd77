/** The evictor: bounded work per turn, retries after errors, and evictions that do not fit in one batch. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { encodeText } from '@orbitkv/bytes'
import {
  type Batch,
  type Change,
  deleteChange,
  deleteRangeChange,
  type Engine,
  engineErrors,
  putChange,
} from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Cache } from './cache.ts'
import { Evictor } from './evictor.ts'
import { cachedBytes } from './types.ts'

const entries = 1000

/** Creates an evictor over a cache that is far above its limit, with a fake engine that records appended batches. */
function setUp(extend: (change: Change) => boolean): {
  clock: SimulatedClock
  evictor: Evictor
  batches: Batch[]
  evicted: () => number
} {
  const clock = new SimulatedClock()
  const totals = { hits: 0, misses: 0, evictions: 0, refusals: 0 }
  const bytesMax = 10 * cachedBytes(4, 0)
  const options = { policy: 'lru', keys: 'all', keyspaces: [0, 1], randomUint32: () => 1, now: 0 } as const
  const cache = new Cache({ ...options, bytesMax, totals })
  const keys = Array.from({ length: entries }, (_, i) => encodeText(`${1000 + i}`))
  cache.recordWrite(keys.map((key) => putChange(0, key, new Uint8Array(0))))
  const batches: Batch[] = []
  const engine = {
    appendedRevision: 7,
    appendedTime: 3,
    extend,
    append: (batch: Batch) => batches.push(batch),
    rangeAsync: async function* () {},
    count: () => 1,
    range: () => [{ bytes: encodeText('one'), keyStart: 0, keyBytes: 3 }],
  } as unknown as Engine
  const evictor = new Evictor({
    cache,
    engine,
    clock,
    now: () => 5,
    expire: () => false,
    // Simulates a key with an expiry, whose index entry is deleted with it.
    complete: ([change]) => [deleteChange(1, change.key), change],
    appended: (changes) => cache.recordWrite(changes),
    settle: (done) => done(),
  })
  return { clock, evictor, batches, evicted: () => totals.evictions }
}

describe('the evictor', () => {
  test('the work per turn does not grow with the number of waiting writers', async () => {
    const { clock, evictor, evicted } = setUp(() => true)
    const waiting = Array.from({ length: 50 }, () => evictor.wait())
    let before = evicted()
    while (evictor.mustWait) {
      await clock.turn()
      assert.ok(evicted() - before <= 64, `${evicted() - before} in one turn`)
      before = evicted()
    }
    await Promise.all(waiting)
    assert.equal(evicted(), entries - 10)
  })

  test('a small keyspace is cleared key by key, without a sweep of the whole cache', () => {
    const { evictor } = setUp(() => true)
    const emptying = deleteRangeChange(1, new Uint8Array(0))
    assert.deepEqual(evictor.expandRangeDeletes([emptying]), [deleteChange(1, encodeText('one'))])
    evictor.stop()
  })

  test('index updates that do not fit in the batch of the delete take no revision', () => {
    const { evictor, batches, evicted } = setUp(({ keyspace }) => keyspace === 0)
    evictor.run()
    assert.equal(batches.length, evicted())
    assert.ok(batches.every(({ revision, time }) => revision === 7 && time === 3))
    evictor.stop()
  })

  test('eviction is retried after a full disk, and the failure is cleared', async () => {
    let isFull = true
    const { clock, evictor, evicted } = setUp(() => {
      if (isFull) throw engineErrors.full({ path: '/store' })
      return true
    })
    evictor.run()
    assert.match(evictor.stats().failure, /no space left/)
    assert.equal(evictor.mustWait, false, 'writers must get the disk-full error instead of waiting')
    isFull = false
    await clock.advanceAwaiting(1000)
    assert.equal(evictor.stats().failure, '')
    await evictor.wait()
    assert.equal(evicted(), entries - 10)
  })

  test('eviction is not retried after a permanent error', async () => {
    let tries = 0
    const { clock, evictor } = setUp(() => {
      tries++
      throw engineErrors.read_only({ path: '/store', reason: 'it is damaged' })
    })
    evictor.run()
    evictor.run()
    await clock.advanceAwaiting(10_000)
    assert.equal(tries, 1)
    assert.match(evictor.stats().failure, /it is damaged/)
  })
})

/** Keys with a time to live: they expire on time, keep their expiry across restarts, and leave nothing behind. */

import assert from 'node:assert/strict'
import { describe } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { copyKey, deleteRangeChange } from '@orbitkv/engine'
import type { Store } from './index.ts'
import { expiryKeyspace, keysOf, read, type Setup, storeTest, turn } from './store-suite.ts'

/** The newest record of a key, including those that the store wrote itself. */
function recordOf(
  store: Store,
  key: string,
): { createRevision: number; version: number; revision: number } | undefined {
  const bytes = encodeText(key)
  const record = store.owner.get(0, bytes, 0, bytes.length)
  if (record === undefined) return undefined
  const { createRevision, version, revision } = record
  return { createRevision, version, revision }
}

/** Advances the time, and waits for the resulting expiries to be written. */
async function pass({ clock }: Setup, ms: number): Promise<void> {
  clock.advance(ms)
  await turn()
}

describe('expiry', () => {
  storeTest('deletions keep up with a writer of large batches', async (setup) => {
    const { store } = setup
    const batchKeys = 1000
    for (let round = 0; round < 8; round++) {
      const batch = store.batch()
      for (let i = 0; i < batchKeys; i++) batch.put(`${round}/${i}`, 'v', { ttl: 1 })
      await batch.commit()
      await pass(setup, 1)
    }
    assert.ok(store.stats().keysLive <= batchKeys, `${store.stats().keysLive} keys are left`)
  })

  storeTest('a writer waits for the deletions that it owes, and they take many turns', async (setup) => {
    const { store } = setup
    function write(prefix: string, count: number, ttl: number): Promise<number> {
      const batch = store.batch()
      for (let i = 0; i < count; i++) batch.put(`${prefix}/${i}`, 'v', { ttl })
      return batch.commit()
    }
    await write('old', 4000, 1)
    await pass(setup, 1)
    let isAcknowledged = false
    void write('new', 2000, 60_000).then(() => (isAcknowledged = true))
    for (let before = store.stats().keysExpired; !isAcknowledged; before = store.stats().keysExpired) {
      await turn()
      assert.ok(store.stats().keysExpired - before <= 500)
    }
    assert.equal(store.stats().keysExpired, 3500)
  })

  storeTest('a key exists until its expiry time, and not after it', async (setup) => {
    const { store } = setup
    await store.put('k', 'v', { ttl: 1000 })
    await store.put('stays', 'v')
    await pass(setup, 999)
    assert.equal(read(store, 'k'), 'v')
    assert.deepEqual(keysOf(store), ['k', 'stays'])
    await pass(setup, 1)
    assert.equal(store.get('k'), undefined)
    assert.equal(store.has('k'), false)
    assert.equal(await store.getAsync('k'), undefined)
    assert.equal(
      store.view('k', () => 1),
      undefined,
    )
    assert.deepEqual(store.getMany(['k', 'stays']), [undefined, encodeText('v')])
    assert.deepEqual(keysOf(store), ['stays'])
    assert.equal(store.stats().keysLive, 1, 'it is removed, not hidden')
    assert.equal(store.stats().keysExpired, 1)
  })

  storeTest('an expired key is hidden immediately, before the timer runs', async ({ store, clock }) => {
    await store.put('k', 'v', { ttl: 1000 })
    clock.stepWall(1000)
    assert.equal(store.get('k'), undefined)
    assert.equal(store.stats().keysExpired, 0)
    assert.deepEqual(keysOf(store), [])
    assert.equal(await store.delete('k'), false, 'an expired key does not count as deleted')
    assert.equal(store.owner.count(expiryKeyspace), 0)
  })

  storeTest('a limit counts only visible entries', async ({ store, clock }) => {
    await store.put('a', 'v', { ttl: 1000 })
    await store.put('b', 'v')
    clock.stepWall(1000)
    assert.deepEqual(keysOf(store, { limit: 1 }), ['b'])
  })

  storeTest('overwriting without a ttl removes the expiry', async (setup) => {
    const { store } = setup
    await store.put('k', 'v', { ttl: 1000 })
    await store.put('k', 'w')
    assert.equal(store.owner.count(expiryKeyspace), 0)
    await pass(setup, 5000)
    assert.equal(read(store, 'k'), 'w')
  })

  storeTest('overwriting with a shorter or longer ttl replaces the expiry', async (setup) => {
    const { store } = setup
    await store.put('shorter', 'v', { ttl: 5000 })
    await store.put('shorter', 'v', { ttl: 1000 })
    await store.put('longer', 'v', { ttl: 1000 })
    await store.put('longer', 'v', { ttl: 5000 })
    await store.put('same', 'v', { ttl: 1000 })
    await store.put('same', 'w', { ttl: 1000 })
    assert.equal(store.owner.count(expiryKeyspace), 3)
    await pass(setup, 1000)
    assert.deepEqual(keysOf(store), ['longer'])
    await pass(setup, 3999)
    assert.deepEqual(keysOf(store), ['longer'])
    await pass(setup, 1)
    assert.deepEqual(keysOf(store), [])
    assert.equal(store.owner.count(expiryKeyspace), 0)
  })

  storeTest('deleting a key removes its expiry, so it can be recreated without one', async (setup) => {
    const { store } = setup
    await store.put('k', 'v', { ttl: 1000 })
    assert.equal(await store.delete('k'), true)
    assert.equal(store.owner.count(expiryKeyspace), 0)
    await store.put('k', 'w')
    await pass(setup, 2000)
    assert.equal(read(store, 'k'), 'w')
  })

  storeTest('many keys that expire together are all removed, in slices', async (setup) => {
    const { store, clock } = setup
    const batch = store.batch()
    for (let i = 0; i < 1800; i++) batch.put(`k${i}`, '', { ttl: 1000 })
    await batch.commit()
    const before = store.stats().appendedPosition
    await clock.advanceAwaiting(1010)
    assert.equal(store.stats().keysLive, 0)
    assert.equal(store.stats().keysExpired, 1800)
    assert.equal(store.stats().appendedPosition - before, 4, 'slices of 500')
  })

  storeTest('keys that expired while the store was closed are hidden on open, and then removed', async (setup) => {
    const { store, clock } = setup
    await store.put('due', 'v', { ttl: 1000 })
    await store.put('later', 'v', { ttl: 100_000 })
    await store.close()
    clock.advance(5000)
    const again = await setup.open()
    assert.deepEqual(keysOf(again), ['later'])
    assert.equal(again.stats().keysLive, 2 + 2, 'both keys and their entries are still in the log')
    await pass(setup, 1)
    assert.equal(again.stats().keysLive, 1 + 1)
    assert.equal(again.stats().keysExpired, 1)
    await pass(setup, 94_999)
    assert.deepEqual(keysOf(again), [])
    assert.equal(again.owner.count(expiryKeyspace), 0)
  })

  storeTest('setting the clock back does not revive an expired key', async ({ store, clock, reopen }) => {
    await store.put('seen', 'v', { ttl: 1000 })
    clock.stepWall(1000)
    assert.equal(store.get('seen'), undefined)
    clock.stepWall(-1000)
    assert.equal(store.get('seen'), undefined, 'it was already observed as expired')
    clock.stepWall(1000)
    await store.put('other', 'v')
    clock.stepWall(-5000)
    assert.equal(store.get('seen'), undefined)
    const again = await reopen()
    assert.equal(again.get('seen'), undefined, 'nor does reopening, once a later time is in the log')
  })

  storeTest('a ttl counts from the latest time seen', async (setup) => {
    const { store, clock } = setup
    await store.put('k', 'v')
    clock.stepWall(-60_000)
    await store.put('k', 'v', { ttl: 1000 })
    assert.equal(read(store, 'k'), 'v')
    clock.stepWall(60_000)
    assert.equal(read(store, 'k'), 'v')
    clock.stepWall(1000)
    assert.equal(store.get('k'), undefined)
  })

  storeTest('after a clock that was far ahead is corrected, keys get their full ttl', async (setup) => {
    const { store, clock, reopen } = setup
    const year = 365 * 86_400_000
    clock.stepWall(year)
    await store.put('ahead', 'v')
    clock.stepWall(-year)
    for (const open of [() => store, reopen]) {
      const opened = await open()
      await opened.put('k', 'v', { ttl: 2000 })
      await pass(setup, 1999)
      assert.equal(read(opened, 'k'), 'v')
      await pass(setup, 2)
      assert.equal(opened.get('k'), undefined)
      await pass(setup, 1000)
      assert.equal(opened.stats().keysExpired, 1, 'and are removed')
    }
  })

  storeTest('a key expires within a second when the wall clock jumps ahead', async (setup) => {
    const { store, clock } = setup
    await store.put('k', 'v', { ttl: 3_600_000 })
    clock.stepWall(3_600_000)
    await pass(setup, 1000)
    assert.equal(store.stats().keysExpired, 1)
  })

  storeTest('the first write to an expired key creates a new key', async ({ store, clock }) => {
    await store.put('k', 'v', { ttl: 1000 })
    await store.put('k', 'v', { ttl: 1000 })
    assert.deepEqual(recordOf(store, 'k'), { createRevision: 1, version: 2, revision: 2 })
    clock.stepWall(1000)
    const revision = await store.put('k', 'w')
    assert.deepEqual(recordOf(store, 'k'), { createRevision: revision, version: 1, revision })
    assert.equal(store.owner.count(expiryKeyspace), 0)
    clock.stepWall(5000)
    assert.equal(read(store, 'k'), 'w')
  })

  storeTest('a snapshot still sees a key that expired after it was taken', async (setup) => {
    const { store, clock } = setup
    const revision = await store.put('k', 'v', { ttl: 1000 })
    const before = store.snapshot()
    await pass(setup, 1000)
    assert.equal(store.get('k'), undefined)
    assert.equal(read(before, 'k'), 'v')
    assert.deepEqual(keysOf(before), ['k'])
    const after = store.snapshot()
    assert.equal(after.get('k'), undefined)
    clock.advance(1000)
    const again = store.snapshot({ revision })
    assert.equal(read(again, 'k'), 'v', 'a revision reads the same at any later time')
  })

  storeTest('a revision reads the same after expired keys are removed', async (setup) => {
    const { store, clock } = setup
    // Leave more stale expiry entries than one expiry pass removes, all of them due before the key `live`.
    const batch = store.batch()
    for (let i = 0; i < 600; i++) batch.put(`k${i}`, '', { ttl: 1000 })
    await batch.commit()
    await store.put('live', 'v', { ttl: 1001 })
    store.owner.beginTurn()
    store.owner.write([deleteRangeChange(0, encodeText('k'), encodeText('l'))])
    await store.flush()
    const { revision } = store.stats()
    const before = store.snapshot({ revision })
    assert.equal(read(before, 'live'), 'v')
    before.close()
    clock.stepWall(5000)
    await clock.advanceAwaiting(3000)
    assert.equal(store.stats().keysExpired, 1)
    const after = store.snapshot({ revision })
    assert.equal(read(after, 'live'), 'v')
  })

  storeTest("a batch that sets a key's expiry several times leaves only the last entry", async (setup) => {
    const { store, clock } = setup
    await store.put('k', 'v', { ttl: 1000 })
    // Return to the same expiry after a delete, after no expiry, and after a different one.
    await store.batch().delete('k').put('k', 'w', { ttl: 1000 }).commit()
    assert.equal(store.owner.count(expiryKeyspace), 1)
    await store.batch().put('k', 'w').put('k', 'w', { ttl: 1000 }).commit()
    assert.equal(store.owner.count(expiryKeyspace), 1)
    await store.batch().put('k', 'w', { ttl: 7000 }).put('k', 'w', { ttl: 1000 }).commit()
    assert.equal(store.owner.count(expiryKeyspace), 1)
    await store
      .batch()
      .put('k', 'w', { ttl: 7000 })
      .put('k', 'w', { ttl: 9000 })
      .put('new', 'v', { ttl: 5 })
      .delete('new')
      .commit()
    assert.equal(store.owner.count(expiryKeyspace), 1)
    clock.advance(9000)
    await turn()
    assert.deepEqual([store.stats().keysLive, store.owner.count(expiryKeyspace)], [0, 0])
  })

  for (const seed of seedsFor('store-expiry', { kept: [1, 2], fresh: 4 })) {
    storeTest(`exactly the live keys with an expiry have an index entry, seed ${seed}`, async (setup) => {
      const random = new Random(seed)
      const { clock } = setup
      /** Live keys and their expiry times, 0 for none. */
      const model = new Map<string, number>()
      for (let step = 0; step < 400; step++) {
        const { store } = setup
        const dice = random.below(100)
        if (dice < 70) {
          const batch = store.batch()
          for (let i = random.pick([1, 1, 1, 2, 3, 6]); i > 0; i--) {
            const key = `k${random.below(8)}`
            if (random.chance(4)) {
              batch.delete(key)
              model.delete(key)
            } else if (random.chance(3)) {
              batch.put(key, 'v')
              model.set(key, 0)
            } else {
              // Few distinct times, so that many are equal.
              const ttl = random.between(1, 4) * 50
              batch.put(key, 'v', { ttl })
              model.set(key, clock.now() + ttl)
            }
          }
          await batch.commit({ durability: 'none' })
        } else if (dice < 96) {
          await pass(setup, random.pick([0, 1, 25, 50, 150]))
        } else {
          await setup.reopen()
          // After opening, the expiry timer starts with a short delay.
          await pass(setup, 1)
        }
        for (const [key, at] of model) if (at > 0 && at <= clock.now()) model.delete(key)
        const expiring = [...model.values()].filter((at) => at > 0).length
        assert.deepEqual(keysOf(setup.store), [...model.keys()].sort())
        assert.equal(setup.store.owner.count(expiryKeyspace), expiring, `step ${step}`)
        for (const record of setup.store.owner.range(0, {})) {
          assert.equal(record.expiresAt, model.get(Buffer.from(copyKey(record)).toString()))
        }
      }
      clock.advance(1000)
      await turn()
      assert.equal(setup.store.owner.count(expiryKeyspace), 0)
    })
  }
})

/** Durability levels and group commit: when a write is acknowledged and visible, in which order, and how many syncs it costs. */

import assert from 'node:assert/strict'
import { describe } from 'node:test'
import { encodeText } from '@orbitkv/bytes'
import { putChange } from '@orbitkv/engine'
import type { Durability } from './index.ts'
import { keysOf, read, type Setup, stateOf, storeTest, turn } from './store-suite.ts'

/** Counts the syncs from now on. */
function syncsOf({ disk }: Setup): () => number {
  const before = disk.counts.syncs
  return () => disk.counts.syncs - before
}

describe('durability always', () => {
  storeTest('a write is neither acknowledged nor visible before its sync completes', async ({ store, disk }) => {
    const hold = disk.holdSyncs()
    const writing = store.put('k', 'v')
    assert.equal(await stateOf(writing), 'pending')
    assert.equal(store.get('k'), undefined)
    assert.deepEqual([store.stats().writesWaiting, store.stats().durablePosition], [1, 0])
    hold.release()
    await writing
    assert.equal(read(store, 'k'), 'v')
    assert.deepEqual([store.stats().writesWaiting, store.stats().durablePosition], [0, 1])
  })

  storeTest('an acknowledged write survives any power cut', async ({ store, disk, open }) => {
    for (let i = 0; i < 50; i++) await store.put(`k${i}`, 'v'.repeat(i * 10))
    disk.crash({ mode: 'drop-all' })
    await assert.rejects(store.close())
    assert.equal(keysOf(await open()).length, 50)
  })

  storeTest('writeLog makes a write survive a process crash, and does not commit it', async ({ store, disk, open }) => {
    const syncs = disk.counts.syncs
    store.owner.write([putChange(0, encodeText('k'), encodeText('v'))])
    store.owner.writeLog()
    assert.deepEqual([store.get('k'), store.owner.settled, disk.counts.syncs], [undefined, false, syncs])
    disk.crash({ mode: 'keep-all' })
    await assert.rejects(store.close())
    assert.equal(read(await open(), 'k'), 'v')
  })

  storeTest('a hundred concurrent writes share a few syncs', async (setup) => {
    const { store } = setup
    const syncs = syncsOf(setup)
    const revisions = await Promise.all(Array.from({ length: 100 }, (_, i) => store.put(`k${i}`, 'v')))
    assert.deepEqual(
      revisions,
      Array.from({ length: 100 }, (_, i) => i + 1),
    )
    assert.ok(syncs() <= 2, `${syncs()} syncs`)
    assert.equal(store.stats().durablePosition, 100)
  })

  storeTest('writes that arrive during a sync share the next one', async (setup) => {
    const { store, disk } = setup
    const syncs = syncsOf(setup)
    const hold = disk.holdSyncs()
    const first = store.put('first', 'v')
    await turn()
    const others = Array.from({ length: 50 }, (_, i) => store.put(`k${i}`, 'v'))
    await turn()
    assert.equal(syncs(), 1)
    hold.release()
    await first
    await Promise.all(others)
    assert.equal(syncs(), 2)
  })

  storeTest('sequential writes cost one sync each', async (setup) => {
    const syncs = syncsOf(setup)
    for (let i = 0; i < 10; i++) await setup.store.put('k', `${i}`)
    assert.equal(syncs(), 10)
  })
})

describe('durability none', () => {
  storeTest('a write is acknowledged immediately, without a sync', async (setup) => {
    const { store, disk } = setup
    const syncs = syncsOf(setup)
    const hold = disk.holdSyncs()
    await store.put('k', 'v', { durability: 'none' })
    assert.equal(read(store, 'k'), 'v')
    setup.clock.advance(3_600_000)
    await turn()
    assert.equal(syncs(), 0)
    assert.equal(store.stats().durablePosition, 0)
    hold.release()
  })

  storeTest('a power cut may lose a write, unless it was flushed', async ({ store, disk, open }) => {
    await store.put('flushed', 'v', { durability: 'none' })
    await store.flush()
    await store.put('lost', 'v', { durability: 'none' })
    disk.crash({ mode: 'drop-all' })
    await assert.rejects(store.close())
    assert.deepEqual(keysOf(await open()), ['flushed'])
  })

  storeTest('closing keeps it', async ({ store, disk, open }) => {
    await store.put('k', 'v', { durability: 'none' })
    await store.close()
    disk.crash({ mode: 'drop-all' })
    assert.deepEqual(keysOf(await open()), ['k'])
  })
})

describe('durability interval', () => {
  const settings = { durability: 'interval' } as const

  storeTest(
    'a write is acknowledged immediately, and synced after 100 ms together with later writes',
    async (setup) => {
      const { store, clock } = setup
      const syncs = syncsOf(setup)
      await store.put('a', 'v')
      await clock.advanceAwaiting(60)
      await store.put('b', 'v')
      await clock.advanceAwaiting(39)
      assert.equal(syncs(), 0)
      await clock.advanceAwaiting(1)
      assert.equal(syncs(), 1)
      assert.equal(store.stats().durablePosition, 2)
      await clock.advanceAwaiting(10_000)
      assert.equal(syncs(), 1, 'nothing new, nothing to sync')
      await store.put('c', 'v')
      await clock.advanceAwaiting(100)
      assert.deepEqual([syncs(), store.stats().durablePosition], [2, 3])
    },
    { settings },
  )

  storeTest(
    'a thousand writes trigger an early sync',
    async (setup) => {
      const { store } = setup
      const syncs = syncsOf(setup)
      for (let i = 0; i < 999; i++) await store.put(`k${i}`, '')
      await turn()
      const before = syncs()
      await store.put('k999', '')
      await turn()
      assert.equal(store.stats().durablePosition, 1000)
      assert.ok(syncs() > before)
      assert.ok(before === 0, `${before} syncs before`)
    },
    { settings: { ...settings, segmentBytes: 2 ** 20 } },
  )

  storeTest(
    'a loop of awaited writes starves neither syncs nor other tasks',
    async (setup) => {
      const { store } = setup
      const syncs = syncsOf(setup)
      let turns = 0
      const timer = setInterval(() => turns++, 0)
      for (let i = 0; i < 20_000; i++) await store.put('k', `${i}`)
      clearInterval(timer)
      assert.ok(turns > 0, 'timers have run')
      assert.ok(syncs() >= 10, `${syncs()} syncs`)
    },
    { settings: { ...settings, segmentBytes: 2 ** 20 } },
  )

  storeTest(
    'writes that arrive during a sync are synced too, by count and by time',
    async (setup) => {
      const { store, disk, clock } = setup
      const hold = disk.holdSyncs()
      for (let i = 0; i < 10; i++) await store.put(`a${i}`, '')
      await turn()
      assert.equal(hold.waiting, 1)
      for (let i = 0; i < 10; i++) await store.put(`b${i}`, '')
      await turn()
      hold.release()
      await turn()
      assert.equal(store.stats().durablePosition, 20, 'ten more were enough for the next one')

      const again = disk.holdSyncs()
      for (let i = 0; i < 10; i++) await store.put(`c${i}`, '')
      await turn()
      await store.put('d', '')
      again.release()
      await turn()
      assert.equal(store.stats().durablePosition, 30)
      await clock.advanceAwaiting(100)
      assert.equal(store.stats().durablePosition, 31)
    },
    { settings: { ...settings, syncIntervalWrites: 10 } },
  )
})

describe('mixed durability levels', () => {
  for (const lower of ['none', 'interval'] as const) {
    storeTest(`a write with ${lower} waits for an earlier write that needs a sync`, async ({ store, disk }) => {
      await store.put('k', 'old')
      const hold = disk.holdSyncs()
      const order: string[] = []
      const first = store.put('k', 'first').then(() => order.push('first'))
      const second = store.put('k', 'second', { durability: lower }).then(() => order.push('second'))
      const third = store.put('other', 'third', { durability: lower }).then(() => order.push('third'))
      await turn()
      assert.deepEqual([order, read(store, 'k'), store.get('other')], [[], 'old', undefined])
      hold.release()
      await Promise.all([first, second, third])
      assert.deepEqual(order, ['first', 'second', 'third'])
      assert.equal(read(store, 'k'), 'second')
    })
  }

  storeTest(
    "a write can request stronger durability than the store's",
    async (setup) => {
      const { store, disk } = setup
      const syncs = syncsOf(setup)
      await store.put('a', 'v')
      assert.equal(syncs(), 0)
      await store.put('b', 'v', { durability: 'always' })
      assert.equal(syncs(), 1)
      disk.crash({ mode: 'drop-all' })
      await assert.rejects(store.close())
      assert.deepEqual(keysOf(await setup.open()), ['a', 'b'], 'earlier writes are durable too')
    },
    { settings: { durability: 'none' } },
  )

  storeTest('batches and deletes accept a durability level', async (setup) => {
    const { store } = setup
    const syncs = syncsOf(setup)
    await store.batch().put('a', 'v').put('b', 'v').commit({ durability: 'none' })
    await store.delete('a', { durability: 'none' })
    assert.equal(syncs(), 0)
    assert.deepEqual(keysOf(store), ['b'])
  })

  storeTest('a delete waits for an unpublished delete of the same key', async ({ store, disk }) => {
    await store.put('k', 'v')
    const hold = disk.holdSyncs()
    const first = store.delete('k')
    const second = store.delete('k', { durability: 'none' })
    assert.deepEqual([await stateOf(first), await stateOf(second)], ['pending', 'pending'])
    assert.equal(read(store, 'k'), 'v')
    hold.release()
    assert.deepEqual(await Promise.all([first, second]), [true, false])
  })

  storeTest('flush resolves once all earlier writes are durable', async (setup) => {
    const { store, disk } = setup
    await store.flush()
    await store.put('a', 'v', { durability: 'none' })
    const hold = disk.holdSyncs()
    const flushing = store.flush()
    assert.equal(await stateOf(flushing), 'pending')
    hold.release()
    await flushing
    assert.equal(store.stats().durablePosition, 1)
    const syncs = syncsOf(setup)
    await store.flush()
    assert.equal(syncs(), 0, 'there is nothing more to flush')
  })

  for (const durability of ['always', 'interval', 'none'] satisfies Durability[]) {
    storeTest(
      `stats report the store's durability: ${durability}`,
      ({ store }) => {
        assert.equal(store.stats().durability, durability)
      },
      { settings: { durability } },
    )
  }
})

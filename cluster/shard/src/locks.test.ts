/** Slot locks: order, exclusion and limits. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type LockedSlots, lockWaitMsMax, SlotLocks } from './locks.ts'

test('overlapping requests exclude each other and are granted in arrival order', async () => {
  const clock = new SimulatedClock()
  const random = new Random(1)
  const locks = new SlotLocks(0, clock)
  const holders = new Map<number, number>()
  const lastGranted = new Map<number, number>()
  const use = async (index: number): Promise<void> => {
    const wanted: LockedSlots = random.chance(20) ? 'all' : [random.below(8), random.below(8)]
    const unlock = await locks.acquire(wanted)
    const slots = wanted === 'all' ? [0, 1, 2, 3, 4, 5, 6, 7] : [...new Set(wanted)]
    for (const slot of slots) {
      assert.equal(holders.get(slot), undefined)
      assert.ok((lastGranted.get(slot) ?? -1) < index)
      assert.equal(locks.isFree([slot]), false)
      holders.set(slot, index)
      lastGranted.set(slot, index)
    }
    await clock.sleep(random.below(3))
    for (const slot of slots) holders.delete(slot)
    unlock()
  }
  await Promise.all([...Array.from({ length: 500 }, (_, index) => use(index)), clock.advanceAwaiting(2000)])
  assert.ok(locks.isEmpty)
})

test('a wait is limited, later requests fail at once, and the slot is free after its holder', async () => {
  const clock = new SimulatedClock()
  const locks = new SlotLocks(0, clock)
  const unlock = await locks.acquire([1])
  const timedOut = assert.rejects(locks.acquire([1, 2]), { code: 'routing.locked' })
  await Promise.all([timedOut, clock.advanceAwaiting(lockWaitMsMax)])
  await assert.rejects(locks.acquire([1]), { code: 'routing.locked' })
  assert.ok(locks.isFree([3]))
  unlock()
  assert.ok(locks.isEmpty)
})

test('closing refuses those who wait as not run', async () => {
  const locks = new SlotLocks(0, new SimulatedClock())
  await locks.acquire('all')
  const waiting = locks.acquire([1])
  locks.close()
  await assert.rejects(waiting, { code: 'routing.not_leader' })
})

/** Locks on slots and keys: order, exclusion and limits. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type LockedSlots, lockWaitMsMax, SlotLocks, type Unlock } from './locks.ts'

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

test('a request waits exactly for the earlier ones that it conflicts with', async () => {
  const random = new Random(1)
  const names = [...'abcdef']
  const slotOf = (name: string): number => names.indexOf(name) >> 1
  /** A lock, with what it reads and writes in a model where a slot is its two keys and a third that nobody names. */
  const draw = (): { lock: Parameters<SlotLocks['acquire']>; reads: string[]; writes: string[] } => {
    const [one, other] = [random.pick(names), random.pick(names)]
    const inSlots = (slots: number[]) => [...names.filter((name) => slots.includes(slotOf(name))), ...slots.map(String)]
    const kind = random.below(12)
    if (kind === 0) return { lock: ['all'], reads: [], writes: inSlots([0, 1, 2]) }
    if (kind === 1) return { lock: [[slotOf(one)]], reads: [], writes: inSlots([slotOf(one)]) }
    if (kind > 3) {
      const keys = { writes: kind > 6 ? [one] : [], reads: [other] }
      return { lock: [[...keys.writes, other].map(slotOf), keys], ...keys }
    }
    const reads = [...names.filter((name) => one <= name && name < other), '0', '1', '2']
    return { lock: ['all', { writes: [], reads: [], ranges: [[one, other]] }], reads, writes: [] }
  }
  const locks = new SlotLocks(0, new SimulatedClock())
  const requests: (ReturnType<typeof draw> & { unlock?: Unlock })[] = []
  const overwrites = (a: (typeof requests)[0], b: typeof a) =>
    a.writes.some((name) => b.writes.includes(name) || b.reads.includes(name))
  const mustWait = (one: (typeof requests)[0], count: number) =>
    requests.slice(0, count).some((earlier) => overwrites(one, earlier) || overwrites(earlier, one))
  for (let step = 0; step < 3000 || requests.length > 0; step++) {
    if (step < 3000 && requests.length < random.between(1, 8)) {
      const request: (typeof requests)[0] = draw()
      assert.equal(locks.isFree(...request.lock), !mustWait(request, requests.length))
      requests.push(request)
      void locks.acquire(...request.lock).then((unlock) => Object.assign(request, { unlock }))
    } else requests.splice(requests.indexOf(random.pick(requests.filter(({ unlock }) => unlock))), 1)[0].unlock!()
    await Promise.resolve()
    for (const [i, request] of requests.entries()) assert.equal(request.unlock === undefined, mustWait(request, i))
  }
  assert.ok(locks.isEmpty)
})

test('a slot that several inherited parts share is free once all have ended, in any order', () => {
  for (const order of [
    [0, 1, 2],
    [2, 1, 0],
    [1, 2, 0],
    [0, 2, 1],
  ]) {
    const locks = new SlotLocks(0, new SimulatedClock())
    const unlocks = [locks.inherit([1]), locks.inherit([1, 2]), locks.inherit('all')]
    for (const index of order) {
      assert.equal(locks.isFree([1]), false)
      unlocks[index]()
    }
    assert.ok(locks.isEmpty)
  }
})

test('ranges conflict with exactly the writes in them, whether they overlap, touch or are empty', () => {
  const random = new Random(2)
  const some = <Item>(draw: () => Item) => Array.from({ length: random.below(7) }, draw)
  for (let round = 0; round < 3000; round++) {
    const writer = { writes: some(() => `${random.between(10, 60)}`), reads: [] }
    const ranges = some(() => random.between(12, 60)).map((at) => [`${at}`, `${at + random.between(-2, 9)}`] as const)
    const reader = { writes: [], reads: [], ranges }
    const isFree = !writer.writes.some((name) => ranges.some(([gte, lt]) => gte <= name && name < lt))
    const [first, second] = random.chance(2) ? [writer, reader] : [reader, writer]
    const locks = new SlotLocks(0, new SimulatedClock())
    locks.take('all', first)
    assert.equal(locks.isFree('all', second), isFree)
  }
})

test('large transactions take O(n log n) comparisons, and a small request beside them O(log n)', () => {
  const count = 1024
  let reads = 0
  const name = (text: string) => {
    const toString = () => {
      reads++
      return text
    }
    return { toString } as string
  }
  const keysOf = (owner: string, length: number) => {
    const texts = Array.from({ length }, (_, i) => `${(i * 7919 + 500) % count}@${owner}`)
    return { writes: texts.map(name), reads: [], ranges: texts.map((text) => [name(text), name(`${text}!`)] as const) }
  }
  const locks = new SlotLocks(0, new SimulatedClock())
  for (const owner of 'abc') locks.take('all', keysOf(owner, count))
  assert.ok(locks.isFree('all', keysOf('d', 1)))
  assert.ok(reads < 100 * count * Math.log2(count), `${reads} names were read`)
  reads = 0
  assert.ok(locks.isFree('all', keysOf('e', 1)))
  assert.ok(reads < 20 * Math.log2(count), `${reads} names were read`)
})

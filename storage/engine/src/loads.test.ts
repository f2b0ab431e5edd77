/** The rules of attempts, and how often `retryCold` runs an operation again. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { coldMiss, coldRetriesMax, gather, gatheredMissesMax, Loads, load, retryCold } from './index.ts'

test('a number as the third argument counts as retries that were already made', async () => {
  assert.equal(
    retryCold(() => 7, undefined, 0),
    7,
  )
  let runs = 0
  const miss = (): never => {
    runs++
    throw coldMiss(Promise.resolve())
  }
  await assert.rejects(async () => retryCold(miss, undefined, coldRetriesMax - 2), { code: 'engine.cold' })
  assert.equal(runs, 3)
})

/** A disk whose numbered pages stay in memory once they are loaded. */
function pages(): { read: (page: number) => void; blocked: number[] } {
  const [resident, blocked] = [new Set<number>(), [] as number[]]
  const read = (page: number): void => {
    if (resident.has(page)) return
    if (Loads.mayMiss) Loads.throwMiss(Promise.resolve().then(() => void resident.add(page)))
    blocked.push(page)
  }
  return { read, blocked }
}

test('an attempt that has caught its miss can have no effect, and runs again', async () => {
  const { read } = pages()
  let [runs, effects] = [0, 0]
  await retryCold(() => {
    runs++
    try {
      read(1)
    } catch {}
    Loads.forbidRestart()
    effects++
  })
  assert.deepEqual({ runs, effects }, { runs: 2, effects: 1 })
})

test('after an effect, reads block, also in the attempt around it', () => {
  const { read, blocked } = pages()
  new Loads().attempt(() => {
    new Loads().attempt(() => Loads.forbidRestart())
    read(1)
  })
  assert.deepEqual(blocked, [1])
})

test('staged effects apply once, after the outermost attempt that misses nothing', async () => {
  const { read } = pages()
  const events: string[] = []
  await retryCold(() => {
    Loads.probe(() => Loads.stage(() => events.push('probed')))
    new Loads().attempt(() => Loads.stage(() => events.push('staged')))
    read(1)
    read(2)
    events.push('ran')
  })
  assert.deepEqual(events, ['ran', 'staged'])
})

test('a value of the cold tier does not restart an attempt that has had an effect', () => {
  const step = (): never => {
    Loads.forbidRestart()
    throw coldMiss(Promise.resolve())
  }
  assert.throws(() => retryCold(step), { code: 'engine.cold' })
})

test('a probe ends at its first effect', () => {
  let effects = 0
  Loads.probe(() => {
    Loads.forbidRestart()
    effects++
  })
  assert.equal(effects, 0)
})

test('one round gathers many misses, up to a limit', async () => {
  const { read, blocked } = pages()
  const loads = new Loads()
  await retryCold(() => gather(2 * gatheredMissesMax + 1, read), undefined, loads)
  assert.deepEqual({ retries: loads.retries, blocked }, { retries: 3, blocked: [] })
})

test('a load neither affects the running attempt nor rejects', async () => {
  const { read } = pages()
  const loads = new Loads()
  const loaded = loads.attempt(() =>
    load(1, () => {
      read(1)
      throw new Error('damaged')
    }),
  )
  assert.ok(loaded instanceof Promise)
  await loaded
})

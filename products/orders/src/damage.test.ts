/** Tests that an unreadable stored value affects only the orders or the instrument that depend on it. */

import assert from 'node:assert/strict'
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { copyKey, copyValue } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { anyInstrument as instruments, memoryArchive } from './churn-suite.ts'
import { type EmbeddedOrders as Orders, openOrders } from './index.ts'
import { Embedded, placement } from './orders-suite.ts'

const keyspaces = { finished: 388, receipts: 389, events: 390, checkpoints: 391, index: 392 }
const unreadable = { code: 'orders.unreadable' }

/** Places orders and cancels them again. */
async function trade(orders: Orders, instrument: string, prefix: string, rounds: number, count = 200): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    const placements = Array.from({ length: count }, (_, i) => placement(`${prefix}${round}-${i}`, { instrument }))
    const cancels = placements.map((order) => ({ ...order, type: 'cancel' }) as const)
    const results = await orders.execute([...placements, ...cancels])
    assert.equal(results.find(({ error }) => error !== undefined)?.error, undefined)
  }
}

/** Creates instruments A and B, each with order 1 open and all other orders finished. A comes first in the store. */
async function setUp(t: TestContext) {
  const clock = new SimulatedClock()
  const errors: string[] = []
  const onError = (error: unknown) => errors.push((error as { code: string }).code)
  const options = { instruments, clock, onError, archive: memoryArchive(), archiveIntervalMs: 3_600_000 }
  const storeOptions = {
    checksums: 'always',
    segmentBytes: 128 * KiB,
    zeroAheadBytes: 4 * KiB,
    imageBytesMax: 0,
    clock,
  } as const
  const embedded = await Embedded.open(t, options, storeOptions)
  const { orders, store, path } = embedded
  for (const instrument of ['A', 'B']) {
    await orders.place(placement('resting', { instrument }))
    await trade(orders, instrument, 'old', 4)
  }
  /** Fills the active segment, which is read from memory, so that later damage to the files is noticed. */
  const seal = async (): Promise<void> => {
    for (let i = 0; i < 6; i++) await store.put('filler', new Uint8Array(50 * KiB))
    await store.flush()
  }
  await seal()
  /** Returns a function that flips a bit of a stored value in its log file. Calling it again undoes the damage. */
  const flipper = (keyspace: number, index: number): (() => void) => {
    const value = Array.from(store.owner.range(keyspace, {}), (record) =>
      Buffer.concat([copyKey(record), copyValue(record)]),
    ).at(index)!
    const files = readdirSync(join(path, 'log-00')).map((name) => join(path, 'log-00', name))
    const file = files.findLast((name) => name.endsWith('.log') && readFileSync(name).includes(Buffer.from(value)))!
    const offset = readFileSync(file).lastIndexOf(value) + value.length - 1
    return () => {
      const descriptor = openSync(file, 'r+')
      writeSync(descriptor, Uint8Array.of(readFileSync(file)[offset] ^ 1), 0, 1, offset)
      closeSync(descriptor)
    }
  }
  const restart = async (more = {}): Promise<Orders> => {
    await embedded.orders.close()
    embedded.orders = await openOrders(store, { ...options, ...more })
    return embedded.orders
  }
  return { orders, store, clock, errors, flipper, restart, seal }
}

test('a damaged checkpoint holds up nothing, and the next one replaces it', async (t) => {
  const { orders, clock, errors, flipper, restart } = await setUp(t)
  flipper(keyspaces.checkpoints, 0)()
  await orders.amend({ instrument: 'A', id: 1, price: '7' })
  await trade(orders, 'A', 'new', 2)
  await clock.advanceAwaiting(3000)
  assert.equal((await (await restart()).get({ instrument: 'A', id: 1 }))?.price, '7')
  assert.deepEqual(errors, [])
})

test('a damaged block of the index fails the look-ups that need it, and no repeated placement trades twice', async (t) => {
  const { clock, flipper, restart, seal } = await setUp(t)
  await clock.advanceAwaiting(12_000)
  await seal()
  // In A's index, value 0 is the manifest, 1 the Bloom filter and 2 the first block.
  const [flipFilter, flipBlock] = [flipper(keyspaces.index, 1), flipper(keyspaces.index, 2)]
  const repeated = placement('old0-0', { instrument: 'A' })
  flipFilter()
  let orders = await restart()
  // A seek that passes the damaged value may fail as well.
  const [result] = await orders.execute([repeated])
  assert.ok(result.error ? result.error.code === unreadable.code : result.duplicate)
  flipFilter()

  flipBlock()
  orders = await restart()
  await assert.rejects(orders.place(repeated), { ...unreadable, message: /A .*damaged at byte/ })
  const results = await orders.execute([
    { type: 'fill', instrument: 'A', id: 1, quantity: '1', reportId: 'r' },
    placement('old0-0', { instrument: 'B' }),
  ])
  assert.deepEqual(
    results.map((result) => (result.error ? result.error.code : result.state)),
    ['partially_filled', 'cancelled'],
  )
  flipBlock()
  assert.equal((await orders.place(repeated)).duplicate, true)
})

test('damaged receipts fail their look-ups, and later orders are still archived', async (t) => {
  const { orders, flipper, seal } = await setUp(t)
  await orders.archiveNow()
  await trade(orders, 'B', 'few', 1, 3)
  await orders.archiveNow()
  await seal()
  flipper(keyspaces.receipts, -1)()
  await assert.rejects(orders.place(placement('few0-0', { instrument: 'B' })), unreadable)
  await trade(orders, 'B', 'later', 1, 3)
  await orders.archiveNow()
  assert.equal((await orders.instruments())[1].archiveBacklog, 0)
})

test('an instrument that cannot be loaded is refused, never shown in part, and whole once it can be read', async (t) => {
  const { clock, errors, flipper, restart } = await setUp(t)
  const flip = flipper(keyspaces.checkpoints, 0)
  flip()
  const orders = await restart()
  await assert.rejects(orders.place(placement('x', { instrument: 'A' })), unreadable)
  await assert.rejects(orders.get({ instrument: 'A', id: 1 }), unreadable)
  await assert.rejects(orders.depth('A'), unreadable)
  await assert.rejects(orders.cancelAll({ instrument: 'A' }), unreadable)
  await assert.rejects(orders.active({ user: 'ann' }), unreadable)
  await trade(orders, 'B', 'new', 2)
  assert.equal((await orders.active({ user: 'ann', instrument: 'B' })).length, 1)
  await assert.rejects(orders.cancelAll({ user: 'ann' }), unreadable)
  assert.equal((await orders.get({ instrument: 'B', id: 1 }))?.state, 'cancelled')
  assert.equal((await orders.instruments()).length, 2)
  await clock.advanceAwaiting(3000)
  assert.deepEqual(errors, [unreadable.code])

  flip()
  assert.deepEqual((await (await restart()).depth('A')).bids, [{ price: '100', quantity: '2', orders: 1 }])
})

test('damaged events hold up trimming and archiving of their instrument only', async (t) => {
  const { clock, errors, flipper, restart } = await setUp(t)
  const orders = await restart({ eventsKept: 1 })
  flipper(keyspaces.events, 0)()
  await clock.advanceAwaiting(3000)
  await assert.rejects(orders.history({ instrument: 'B', after: 0 }), { code: 'orders.events_trimmed' })
  assert.deepEqual(errors, [unreadable.code])
  await assertOnlyBIsArchived(orders)
})

test('damaged finished orders hold up archiving of their instrument only', async (t) => {
  const { clock, flipper, restart, seal } = await setUp(t)
  const orders = await restart({ eventsKept: 1 })
  await clock.advanceAwaiting(3000)
  await seal()
  flipper(keyspaces.finished, 0)()
  await assertOnlyBIsArchived(orders)
})

async function assertOnlyBIsArchived(orders: Orders): Promise<void> {
  await assert.rejects(orders.archiveNow(), unreadable)
  assert.deepEqual(
    (await orders.instruments()).map(({ archiveBacklog }) => archiveBacklog),
    [800, 0],
  )
}

/** Compares the order store with a reference model under random batches, rule changes, archiving, pruning, reopening and misses. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Book } from './book/book.ts'
import { setSettleMark } from './book/settle-mark.ts'
import { memoryArchive } from './churn-suite.ts'
import type { EmbeddedOptions } from './index.ts'
import { inText, isOpen, Model, names, quantityText, remainingOf, rulesOf, users } from './model-suite.ts'
import { Embedded } from './orders-suite.ts'
import { compareQueries, operate, removeArchived, runBatch } from './trial-suite.ts'

const numberIn = (value: Uint8Array | undefined) => BigInt(Buffer.from(value ?? []).toString())

/** Keeps the total open quantity of each user, from nothing but the orders before and after each change. */
const settle: EmbeddedOptions['settle'] = (tx, changes) => {
  for (const { before, after } of changes) {
    assert.equal(before?.version ?? 0, after.version - 1)
    const change = BigInt(after.remaining) - BigInt(before?.remaining ?? 0)
    tx.put(after.user, String(numberIn(tx.get(after.user)) + change))
  }
}

for (const seed of seedsFor('orders', { kept: [1], fresh: 1 })) {
  test(`orders agree with a plain model, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const clock = new SimulatedClock()
    const archive = memoryArchive()
    const instruments = Object.fromEntries(names.map((name) => [name, rulesOf(name)]))
    const options = {
      instruments,
      archive,
      clock,
      archiveIntervalMs: 3_600_000,
      archiveKeptMs: 1,
      onError: assert.ifError,
      settle,
    }
    // The first half of the rounds settles funds.
    let current: EmbeddedOptions = options
    const embedded = await Embedded.open(t, current, { clock, disk: new MemoryDisk(), misses: { seed, share: 0.05 } })
    const model = new Model()
    const trial = () => ({ orders: embedded.orders, model, random })
    let prunedExecutions = 0
    for (let round = 0; round < 100; round++) {
      const atomic = random.chance(4)
      await runBatch(trial(), random.below(atomic ? 30 : 120), atomic)
      await operate(trial())
      const terms = { instrument: random.pick(names), user: random.pick(users), side: 'buy', price: 0, quantity: 6 }
      const expiring = { type: 'place', clientOrderId: `e${round}`, ...terms }
      if (random.chance(5) && typeof model.run(expiring) === 'number') {
        await embedded.orders.executeOne({ ...inText(expiring), expiresAt: clock.now() + 50 } as never)
        model.record(Object.assign(model.orders.at(-1)!, { state: 'expired' }))
        model.orders.at(-1)!.expires = true
        await clock.advanceAwaiting(300)
      }
      // With so few orders, the index is flushed only after time has passed.
      await clock.advanceAwaiting(random.chance(10) ? 11_000 : random.below(2))
      if (random.chance(15)) await embedded.orders.archiveNow()
      if (round === 40) {
        await clock.advanceAwaiting(1)
        await removeArchived(trial(), () => archive.batches.clear())
      }
      if (round === 70) {
        await embedded.orders.archiveNow()
        await embedded.reopen({ ...current, receiptsKeptMs: 1 })
        await clock.advanceAwaiting(2000)
        prunedExecutions = model.orders.flatMap((one) => one.executions).length
        model.prune()
      }
      if (round === 50) {
        await embedded.orders.close()
        setSettleMark(new Book(embedded.store.owner, new Map()), false)
        current = { ...options, settle: undefined }
      }
      if (random.chance(15) || round === 50 || round === 70) await embedded.reopen(current)
      await compareQueries(trial())
      for (const user of round < 50 ? users : []) {
        const open = model.orders.filter((one) => isOpen(one) && one.user === user)
        const total = open.reduce((sum, one) => sum + BigInt(quantityText(one.instrument, remainingOf(one))), 0n)
        assert.equal(numberIn(embedded.store.get(user)), total)
      }
    }
    await embedded.orders.archiveNow()
    for (const { name, sequence, openOrders, archiveBacklog } of await embedded.orders.instruments()) {
      const events = []
      for await (const event of embedded.orders.events({ instrument: name, after: 0 })) {
        assert.equal(events.push([event.order.id, event.order.version]), event.sequence)
        if (event.sequence === sequence) break
      }
      assert.deepEqual(events, model.events.get(name))
      assert.deepEqual(
        [openOrders, archiveBacklog],
        [model.orders.filter((one) => one.instrument === name && isOpen(one)).length, 0],
      )
    }
    assert.equal(
      [...archive.executions.values()].flat().length,
      prunedExecutions + model.orders.flatMap((one) => one.executions).length,
    )
  })
}

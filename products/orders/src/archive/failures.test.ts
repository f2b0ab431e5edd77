/** A failure of background archiving names the part that has failed: the archive, or the store. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { putChange } from '@orbitkv/engine'
import { smallSegments } from '@orbitkv/engine/suite'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { memoryArchive } from '../churn-suite.ts'
import { Embedded, placement } from '../orders-suite.ts'
import type { Archive } from './archive.ts'

async function withFinishedOrder(t: TestContext, methods: Partial<Archive> = {}) {
  const clock = new SimulatedClock()
  const disk = new SimulatedDisk({ seed: 1 })
  const codes = new Set<string>()
  const options = {
    clock,
    onError: (error: unknown) => codes.add((error as { code: string }).code),
    archive: { ...memoryArchive(), mergeBatches: async () => {}, ...methods },
    archiveIntervalMs: 1000,
    archiveMergeIntervalMs: 1000,
  }
  const { orders, store } = await Embedded.open(t, options, { clock, disk, zeroAhead: true, ...smallSegments })
  await orders.place(placement('a'))
  await orders.cancelAll({ user: 'ann' })

  /** Leaves room for the writes that the store has accepted. */
  function fillDisk(): void {
    disk.capacityBytes -= disk.freeBytes('/') - MiB
    const fill = () => {
      for (let key = 0; key < 100_000; key++) store.owner.write([putChange(0, Buffer.from(`${key}`), Buffer.of())])
    }
    assert.throws(fill, { code: 'engine.full' })
  }

  async function reported(): Promise<string[]> {
    await clock.advanceAwaiting(3000)
    return [...codes]
  }

  return { orders, fillDisk, reported }
}

test("the archiver reports its store's full disk as such", async (t) => {
  const { orders, fillDisk, reported } = await withFinishedOrder(t)
  fillDisk()
  assert.deepEqual(await reported(), ['engine.full'])
  await assert.rejects(orders.archiveNow(), { code: 'orders.archive_unavailable', message: /no space left/ })
})

test("the merger reports its store's full disk as such", async (t) => {
  const { orders, fillDisk, reported } = await withFinishedOrder(t)
  await orders.archiveNow()
  fillDisk()
  assert.deepEqual(await reported(), ['engine.full'])
})

for (const method of ['holdMs', 'store', 'contains', 'mergeBatches']) {
  test(`a failure of the archive's ${method} is an outage of the archive`, async (t) => {
    const fail = () => {
      throw new Error('refused')
    }
    const holdMs = async () => (method === 'contains' ? 1 : 0)
    const { reported } = await withFinishedOrder(t, { holdMs, [method]: fail })
    assert.deepEqual(await reported(), ['orders.archive_unavailable'])
  })
}

/** Two layers of pending changes over a store, compared with a plain map. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { deleteChange, putChange } from '@orbitkv/engine'
import { startTestServer } from '../server/server-suite.ts'
import { elementKeyspace } from './keyspaces.ts'
import { PendingChanges } from './pending.ts'

for (const seed of seedsFor('pending', { kept: [1], fresh: 2 })) {
  test(`ranges, offsets and counts see pending changes, ORBIT_SEED=${seed}`, async () => {
    const random = new Random(seed)
    const setup = await startTestServer({ durability: 'none' })
    const transaction = new PendingChanges(setup.store.owner)
    const command = new PendingChanges(transaction)
    const model = new Map<number, number>()
    for (let step = 0; step < 600; step++) {
      const first = random.below(200)
      const length = 1 + random.below(random.below(3) === 0 ? 56 : 3)
      const isPut = random.below(2) === 0
      for (let key = first; key < first + length; key++) {
        const bytes = Uint8Array.of(key)
        command.write([
          isPut ? putChange(elementKeyspace, bytes, Uint8Array.of(step)) : deleteChange(elementKeyspace, bytes),
        ])
        if (isPut) model.set(key, step % 256)
        else model.delete(key)
      }
      if (random.below(5) === 0) {
        command.commit(false)
        if (random.below(5) === 0) transaction.commit(false)
      }
      const [low, high] = [random.below(140), 100 + random.below(156)]
      const [skipsLow, skipsHigh, reverse] = [random.below(2), random.below(2), random.below(2) === 0]
      const bounds = { [skipsLow ? 'gt' : 'gte']: Uint8Array.of(low), [skipsHigh ? 'lt' : 'lte']: Uint8Array.of(high) }
      const expected = [...model].filter(([key]) => key >= low + skipsLow && key <= high - skipsHigh)
      expected.sort(([a], [b]) => (reverse ? b - a : a - b))
      const [offset, limit] = [random.below(2) * random.below(80), random.below(100)]
      const records = command.range(elementKeyspace, { ...bounds, reverse, offset, limit })
      const found = Array.from(records, ({ bytes, keyStart, valueStart }) => [bytes[keyStart], bytes[valueStart]])
      assert.deepEqual(found, expected.slice(offset, offset + limit))
      assert.equal(command.count(elementKeyspace, bounds), expected.length)
    }
    await setup.close()
  })
}

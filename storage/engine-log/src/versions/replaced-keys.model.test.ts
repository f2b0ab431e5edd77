/** `replacedKeys` against the keys that a test has itself seen at a revision and changed afterwards. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { deleteChange, putChange } from '@orbitkv/engine'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../index.ts'

for (const seed of seedsFor('replaced keys', { kept: [], fresh: 2 })) {
  test(`each key that was replaced in a span is listed once, in several steps, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const config = { segmentBytes: 65_536, zeroAheadBytes: 8192, reserveBytes: 0 }
    const engine = await openLogEngine('/data', { disk: new SimulatedDisk(), clock: new SimulatedClock(), config })
    t.after(() => engine.close())
    const query = { keyspaces: [1, 2], at: 3000, until: 9000 }
    const existing = new Set<string>()
    const expected: string[] = []
    for (let revision = 1; revision <= 10_000; revision++) {
      const keyspace = random.below(3)
      const key = Buffer.from(String(random.below(1000)))
      const name = `${keyspace} ${key}`
      const isPut = !random.chance(4)
      engine.append({
        changes: [isPut ? putChange(keyspace, key, key) : deleteChange(keyspace, key)],
        revision,
        time: 1,
      })
      if (isPut && revision <= query.at) existing.add(name)
      else if (existing.delete(name) && keyspace > 0 && revision > query.at && revision <= query.until)
        expected.push(name)
    }
    const steps: string[][] = []
    for (let next: number | undefined = 0; next !== undefined; ) {
      const cursor: number = next
      const found = engine.replacedKeys!(query, cursor)
      steps.push(found.keys.map(([keyspace, key]) => `${keyspace} ${Buffer.from(key)}`))
      next = found.cursor
    }
    assert.deepEqual(steps.flat(), expected)
    assert.ok(steps.length > 1)
  })
}

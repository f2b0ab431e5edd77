/** An insertion into a `Map` may rehash all its entries, so the largest `Map` bounds the entries that one call moves. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { defineActor, openActors } from './actors.ts'
import { open } from './index.ts'

const count = 36_000
const movedMax = 16_384
const folder = mkdtempSync(join(tmpdir(), 'orbit-map-growth-'))
after(() => rmSync(folder, { recursive: true }))

async function assertGrowsInParts(add: (index: number) => Promise<unknown>): Promise<void> {
  const { set } = Map.prototype
  let largest = 0
  Map.prototype.set = function (key, value) {
    largest = Math.max(largest, this.size)
    return set.call(this, key, value)
  }
  try {
    for (let from = 0; from < count; from += 1000)
      await Promise.all(Array.from({ length: 1000 }, (_, index) => add(from + index)))
  } finally {
    Map.prototype.set = set
  }
  assert.ok(largest > 0 && largest <= movedMax, `one call could move ${largest} entries`)
}

for (const step of [1, 2 ** 32]) {
  test(`leases whose ids are ${step} apart grow in parts, and are listed in order`, async (t) => {
    const store = await open(join(folder, `leases-${step}`), { durability: 'none' })
    t.after(() => store.close())
    const ids = Array.from({ length: count }, (_, index) => (index + 1) * step)
    await assertGrowsInParts((index) => store.leases.grant(3_600_000, { id: ids[index] }))
    assert.deepEqual(store.leases.ids(), ids)
  })
}

test('active actors grow in parts', async (t) => {
  const type = defineActor({ name: 'idle', state: () => ({}), methods: { ping: () => 1 } })
  const actors = await openActors(join(folder, 'actors'), { actors: [type] })
  t.after(() => actors.close())
  await assertGrowsInParts((index) => actors.get(type, `user-${index}`).ping())
})

/** A program takes records out of a keyspace with a merge that returns nothing. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonOf, open, u32 } from 'orbitkv'

test('merges that delete do not decode every value twice', async (t) => {
  const store = await open('jobs', { backend: 'memory' })
  t.after(() => store.close())
  const value = jsonOf<number[]>()
  const decode = t.mock.fn(value.decode)
  const jobs = store.keyspace('jobs', { key: u32, value: { ...value, decode } })
  const taken: unknown[] = []
  for (let id = 0; id < 100; id++) {
    await jobs.put(id, [id])
    await jobs.merge(id, (job) => void taken.push(job))
  }
  assert.deepEqual([taken.length, [...jobs.range()]], [100, []])
  assert.ok(decode.mock.callCount() <= 101, `${decode.mock.callCount()} decodings`)
})

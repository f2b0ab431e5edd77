/** Queries for tools: the number of user keys, and the revision that deleted a key. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { copyValue, deleteRangeChange } from '@orbitkv/engine'
import { countUserKeys } from '@orbitkv/store'
import { backends, json, open, utf8 } from './index.ts'

for (const backend of backends.filter((name) => name !== 'memory')) {
  test(`${backend}: counts leave out internal records, and deletions keep their revision`, async (t) => {
    const path = mkdtempSync(join(tmpdir(), 'orbit-inspect-'))
    let store = await open(path, { backend })
    t.after(() => store.close().finally(() => rmSync(path, { recursive: true })))
    await store.batch().put('one', '1').put('range:a', '1').put('live', '1').commit()
    await store.put('expiring', '1', { ttl: 600_000 })
    const indexes = { byAge: { by: (age: unknown) => Number(age) } }
    await store.keyspace('users', { key: utf8, value: json, indexes }).put('ada', 36)
    await store.delete('one')
    const deletedAt = store.stats().revision
    store.owner.beginTurn()
    store.owner.write([deleteRangeChange(0, Buffer.from('range:'), Buffer.from('range;'))])
    await new Promise((resolve) => store.owner.settle(resolve))
    const expected = [deletedAt, store.stats().revision, undefined, undefined]
    for (const step of ['written', 'opened again']) {
      const found = ['one', 'range:a', 'live', 'never'].map((key) => store.owner.deletedAt(0, Buffer.from(key)))
      assert.deepEqual(found, expected, step)
      assert.equal(countUserKeys(store), 3, step)
      await store.close()
      store = await open(path, { backend })
    }
  })

  test(`the last puts of a key lead through all its deletions (${backend})`, async (t) => {
    const path = mkdtempSync(join(tmpdir(), 'orbit-inspection-'))
    let store = await open(path, { backend })
    t.after(() => store.close().finally(() => rmSync(path, { recursive: true })))
    const expected: [value: string, deletedIn: number | undefined][] = []
    for (let step = 0; step < 300; step++) {
      if (step % 7 === 3 || step % 5 === 4) {
        if (await store.delete('key')) expected[0][1] = store.stats().revision
      } else expected.unshift([`${await store.put('key', `${store.stats().revision + 1}`)}`, undefined])
      if (step % 3 === 0) await store.put('other', '')
    }
    for (const step of ['written', 'opened again']) {
      const found: typeof expected = []
      for (let at = store.stats().revision; at > 0; ) {
        const { record, deletedIn } = store.owner.lastPut(0, Buffer.from('key'), at)!
        found.push([Buffer.from(copyValue(record)).toString(), deletedIn])
        at = record.revision - 1
      }
      assert.deepEqual(found, expected, step)
      await store.close()
      store = await open(path, { backend })
    }
  })
}

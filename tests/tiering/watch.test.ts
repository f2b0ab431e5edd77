/** Watches whose previous values are in cold storage. */

import assert from 'node:assert/strict'
import { renameSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { deleteRangeChange } from '@orbitkv/engine'
import { type Backend, tiersOf, type Watch, type WatchChange } from 'orbitkv'
import { backends, directories, fill, keyOf, openTiered, text, valueOf } from './stores.ts'

async function openCold(t: TestContext, backend: Backend) {
  const { data, coldTarget } = directories(t)
  const store = await openTiered(data, { coldTarget }, { backend })
  await fill(store)
  await tiersOf(store).move('cold')
  return { store, coldTarget }
}

const next = async (watch: Watch) => (await watch.next()).value as WatchChange

for (const backend of backends) {
  test(`${backend}: a watch fetches previous values, live and from the log`, async (t) => {
    const { store } = await openCold(t, backend)
    const live = store.watch({ previous: true })
    const first = next(live)
    const from = await store.put(keyOf(1), 'new')
    store.owner.write([deleteRangeChange(0, Buffer.from(keyOf(21)), Buffer.from(keyOf(23)))])
    await store.delete(keyOf(10))
    const past = store.watch({ previous: true, from })
    for (const [watch, event] of [
      [live, first],
      [past, next(past)],
    ] as const) {
      const events = await Promise.all([event, next(watch), next(watch), next(watch)])
      assert.deepEqual(
        events.map(({ previous }) => text(previous?.value)),
        [1, 21, 22, 10].map((index) => valueOf(index)),
      )
    }
    await store.close()
  })
}

test('a previous value that cannot be fetched ends only its watch, which can resume there', async (t) => {
  const { store, coldTarget } = await openCold(t, 'lsm_tree')
  renameSync(coldTarget, `${coldTarget}-down`)
  const [failing, plain] = [store.watch({ previous: true }), store.watch()]
  await store.put(keyOf(1), 'new')
  await assert.rejects(failing.next(), { code: 'engine.cold_failed' })
  await store.put(keyOf(2), 'newer')
  assert.deepEqual([text((await next(plain)).value), text((await next(plain)).value)], ['new', 'newer'])
  renameSync(`${coldTarget}-down`, coldTarget)
  const resumed = store.watch({ previous: true, from: failing.resumeFrom })
  assert.equal(text((await next(resumed)).previous?.value), valueOf(1))
  await store.close()
})

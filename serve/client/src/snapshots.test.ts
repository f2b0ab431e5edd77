/** Snapshots of several shards, and the transactions that only read. It listens to the warnings of its own process. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { collect, openShards, serve, textOf } from '@orbitkv/http/suite'
import { type Router, routingErrors } from '@orbitkv/routing'
import { clientOf, testBoth } from './client-suite.ts'
import type { Reader } from './types.ts'

/** They are on the shards 2 and 0 of three. */
const pair = ['n{a}', 'n{b}']

async function start(t: TestContext) {
  const shards = await openShards(t, 3)
  const server = await serve(t, shards)
  const db = await clientOf(t, server.url)
  const calls = t.mock.method(shards.router, 'call')
  const wholeSnapshots = () => calls.mock.calls.filter((call) => Object(call.arguments[2]).kind === 'snapshot').length
  let count = 0
  const raise = () => db.batch().put(pair[0], `${++count}`).put(pair[1], `${count}`).commit()
  await raise()
  return { ...shards, server, db, raise, wholeSnapshots }
}

function failSearches(router: Router): void {
  const call = router.call.bind(router)
  router.call = async (shard, service, request, options) => {
    if (Object(request).kind === 'snapshot') throw routingErrors.unavailable({ shard })
    return call(shard, service, request, options)
  }
}

async function valuesOf(reader: Reader): Promise<number[]> {
  return (await collect(reader.range())).map(({ value }) => Number(textOf(value)))
}

testBoth('beside batches, a snapshot is whole, and a watch from its token starts with the next batch', async (t) => {
  const { db, raise } = await start(t)
  let isOver = false
  const write = async (): Promise<void> => {
    while (!isOver) await raise()
  }
  const writing = write()
  try {
    for (let count = 0; count < 10; count++) {
      const snapshot = await db.snapshot(count % 2 === 0 ? {} : { at: new Date() })
      const [first, second] = await valuesOf(snapshot)
      assert.deepEqual([snapshot.isWhole, second], [true, first])
      for (const key of pair) {
        const [change] = await collect(db.watch({ key, from: snapshot.token }), 1)
        assert.equal(change.kind === 'put' && textOf(change.value), `${first + 1}`)
      }
    }
  } finally {
    isOver = true
    await writing
  }
})

test('a snapshot that is not whole says so over HTTP, and the client refuses it', async (t) => {
  const { db, router, server } = await start(t)
  const wholeOf = async (query: string) => (await server.send(`GET /v1/snapshot${query}`)).json.whole
  assert.deepEqual(await Promise.all(['', '?prefix=n', '?gte=n'].map(wholeOf)), [true, true, undefined])
  failSearches(router)
  assert.equal(await wholeOf(''), false)
  await assert.rejects(db.snapshot(), { code: 'store.snapshot_not_whole' })
})

test('a report that conflicts every time finishes in its second attempt, and only that takes a whole snapshot', async (t) => {
  const { db, raise, wholeSnapshots } = await start(t)
  const taken: number[] = []
  const report = await db.transact(async (tx) => {
    const values = await valuesOf(tx)
    taken.push(wholeSnapshots())
    await raise()
    return values
  })
  assert.deepEqual({ report, taken }, { report: [2, 2], taken: [0, 1] })
})

test('an attempt that writes is validated even on a whole snapshot, and its retry takes none', async (t) => {
  const { db, raise, wholeSnapshots } = await start(t)
  let attempts = 0
  await db.transact(async (tx) => {
    const [value] = await tx.getMany(pair)
    if (++attempts > 1) tx.put('copy', value!)
    if (attempts < 3) await raise()
  })
  assert.deepEqual([textOf(await db.get('copy')), wholeSnapshots()], ['3', 1])
})

for (const obstacle of ['a shard that it does not read is down', 'no whole snapshot is found']) {
  test(`a report is validated and retried if ${obstacle}`, async (t) => {
    const { db, raise, host, router } = await start(t)
    if (obstacle.endsWith('down')) host.detach(1)
    else failSearches(router)
    let attempts = 0
    const values = await db.transact(async (tx) => {
      const values = await tx.getMany(pair)
      if (++attempts < 3) await raise()
      return values
    })
    assert.deepEqual(values.map(textOf), ['3', '3'])
  })
}

test('a snapshot may read more keys than a commit can validate', async (t) => {
  const { db } = await start(t)
  const keys = [...pair, ...Array.from({ length: 9999 }, (_, i) => `absent-${i}`)]
  const values = await (await db.snapshot()).getMany(keys)
  assert.deepEqual(values.filter(Boolean).map(textOf), ['1', '1'])
})

test('if a search for a whole snapshot fails, the client asks up to five times', async (t) => {
  const shards = await openShards(t, 3)
  const server = await serve(t, shards)
  const db = await clientOf(t, server.url, { timeout: 200_000 })
  const call = shards.router.call.bind(shards.router)
  let failuresLeft = 7
  shards.router.call = async (shard, service, request, options) => {
    if (Object(request).kind === 'snapshot' && failuresLeft-- > 0) throw routingErrors.unavailable({ shard })
    return call(shard, service, request, options)
  }
  await assert.rejects(db.snapshot(), { code: 'store.snapshot_not_whole' })
  assert.equal(failuresLeft, 2)
  assert.equal((await db.snapshot()).isWhole, true)
})

/** One client's writes of a key take effect in the order of their calls, however its requests are delayed. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { collect, openShards, serve } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { portableClock } from '@orbitkv/runtime/portable'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type ConnectOptions, clientErrors, connect, utf8 } from 'orbitkv/client'
import { eventually } from '../support/wait.ts'
import { interceptRequests } from './places.ts'

async function start(t: TestContext, options: ConnectOptions = {}) {
  const server = await serve(t, await openShards(t, 3))
  const db = await connect(server.url, { timeout: 60_000, ...options })
  t.after(() => db.close())
  return { db, server }
}

for (const seed of seedsFor('write order', { kept: [], fresh: 2 })) {
  test(`overlapping writes have the results of a Map although requests are late or refused, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const network = new Random(seed + 1)
    const { db } = await start(t)
    interceptRequests(t, db, async (send) => {
      await realClock.sleep(network.below(4))
      if (network.below(8) === 0) throw clientErrors.unreachable({ url: 'the server', reason: 'a test' })
      return send()
    })
    const texts = db.keyspace('texts', { key: utf8, value: utf8 })
    const keys = ['a', 'b', 'é', 'z']
    const model = new Map<string, string>()
    const found: Promise<unknown>[] = []
    const expected: unknown[] = []
    for (let step = 0; step < 200; step++) {
      const [key, other, value] = [random.pick(keys), random.pick(keys), `${step}`]
      const kind = random.pick(['put', 'put', 'batch', 'batch', 'batch', 'merge', 'delete'])
      if (kind === 'delete') {
        found.push(texts.delete(key))
        expected.push(model.delete(key))
      } else if (kind === 'merge') {
        found.push(texts.merge(key, (text) => `${text}+`))
        expected.push(model.set(key, `${model.get(key)}+`).get(key))
      } else {
        const options = random.pick([{}, {}, { timeout: 50_000 }, { idempotencyKey: value }])
        const written =
          kind === 'put' ? texts.put(key, value, options) : texts.batch().put(key, value).put(other, value).commit()
        model.set(key, value).set(kind === 'put' ? key : other, value)
        found.push(written.then(() => kind))
        expected.push(kind)
      }
      if (random.below(4) === 0) await realClock.sleep(random.below(8))
    }
    assert.deepEqual(await Promise.all(found), expected)
    assert.deepEqual(
      await texts.getMany(keys),
      keys.map((key) => model.get(key)),
    )
  })
}

test('a stalled put holds up the later writes of its key, in any spelling, and of no other key', async (t) => {
  const { db } = await start(t)
  const stalled = Promise.withResolvers<void>()
  const resumed = Promise.withResolvers<void>()
  let requests = 0
  interceptRequests(t, db, (send) => {
    stalled.resolve()
    return requests++ === 0 ? resumed.promise.then(send) : send()
  })
  const first = db.put('{t}é', '1')
  await stalled.promise
  const later = [
    db.put(Buffer.from('{t}é'), '2'),
    db.transact(async (tx) => tx.put('{t}é', (await tx.has('{t}x')) ? '' : '3')),
  ]
  await db.put('{t}other', '')
  await db.batch().put('{t}other', '').commit()
  await db.keyspace('texts', { key: utf8, value: utf8 }).put('{t}é', '')
  resumed.resolve()
  await Promise.all([first, ...later])
  assert.equal((await collect(db.history('{t}é'))).map(({ value }) => Buffer.from(value)).join(), '3,2,1')
})

test('overlapping puts of one key share requests, even from different traces', async (t) => {
  let spans = 0
  const traceparent = (): string => `00-${'1'.repeat(32)}-${`${++spans}`.padStart(16, '0')}-01`
  const { db, server } = await start(t, { traceparent })
  const revisions = await Promise.all(Array.from({ length: 1024 }, (_, n) => db.put('a', `${n}`)))
  assert.deepEqual(
    revisions,
    revisions.toSorted((a, b) => a - b),
  )
  assert.equal(server.replies.filter((route) => route === 'packedWrite').length, 4)
})

test('batches with a common key are in flight together, and one that arrives early is sent again', async (t) => {
  const { db, server } = await start(t)
  const values = ['1', '2', '3', '4']
  for (const [key, requests] of [
    ['in order', 4],
    ['reversed', 7],
  ] as const) {
    const held: (() => Promise<void>)[] = []
    const restore = interceptRequests(
      t,
      db,
      (send) => new Promise((resolve, reject) => held.push(() => send().then(resolve, reject))),
    )
    server.replies.length = 0
    const commits = values.map((value) => db.batch().put(key, value).commit())
    await eventually(() => held.length === values.length)
    restore()
    for (const send of key === 'reversed' ? held.toReversed() : held) await send()
    await Promise.all(commits)
    assert.equal(server.replies.filter((route) => route !== 'cluster').length, requests)
    assert.equal((await collect(db.history(key))).map(({ value }) => Buffer.from(value)).join(), '4,3,2,1')
  }
})

test('in an outage, the writes of one key each fail at their own timeout', async (t) => {
  const { db } = await start(t, { timeout: 1000 })
  const clock = new SimulatedClock()
  t.mock.method(portableClock, 'monotonic', () => clock.monotonic())
  t.mock.method(portableClock, 'after', (ms: number, run: () => void) => clock.after(Math.max(ms, 0), run))
  interceptRequests(t, db, () => new Promise(() => {}))
  const pass = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 50) {
      for (let turns = 0; turns < 3; turns++) await realClock.turn()
      await clock.advanceSettling(50)
    }
  }
  const put = () => db.put('a', '')
  const batch = () => db.batch().put('a', '').commit()
  const failures: Promise<unknown>[] = []
  for (const write of [put, put, put, batch, batch, put, () => db.delete('a'), batch]) {
    const calledMs = clock.monotonic()
    failures.push(write().catch(({ code }) => [code, Math.round((clock.monotonic() - calledMs) / 100)]))
    await pass(200)
  }
  await pass(2000)
  for (const failure of await Promise.all(failures)) assert.deepEqual(failure, ['client.timeout', 10])
})

test('close waits for the writes that wait for their turn', async (t) => {
  const { db } = await start(t)
  const writes = [db.put('a', '1'), db.batch().put('a', '2').commit(), db.delete('a')]
  await db.close()
  assert.equal((await Promise.all(writes))[2], true)
})

/** Copies of a write that arrive late, wrong clocks, and what a call in doubt reports. It shifts the clock of its own process. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { day, minute, second } from '@orbitkv/base'
import { u64, utf8 } from '@orbitkv/codecs'
import { openShards, serve, textOf } from '@orbitkv/http/suite'
import { routingErrors } from '@orbitkv/routing'
import { portableClock } from '@orbitkv/runtime/portable'
import { clientOf, testBoth } from './client-suite.ts'
import { clientErrors, ServerError } from './errors.ts'
import type { Transport } from './transport.ts'
import type { Client, ConnectOptions } from './types.ts'

type Send = () => Promise<unknown>

const lost = clientErrors.connection_lost({ url: 'http://127.0.0.1', reason: 'a test' })
const unreachable = clientErrors.unreachable({ url: 'http://127.0.0.1', reason: 'a test' })

async function start(t: TestContext, options?: ConnectOptions, storeOptions?: Parameters<typeof openShards>[2]) {
  const shards = await openShards(t, 2, storeOptions)
  const { url } = await serve(t, shards)
  const { now } = Date
  let shiftMs = 0
  t.mock.method(Date, 'now', () => now() + shiftMs)
  const [db, other] = [await clientOf(t, url, { timeout: 15_000, ...options }), await clientOf(t, url)]
  return { ...shards, db, other, pass: (ms: number) => (shiftMs += ms) }
}

/** Lets `around` decide the fate of each write. Its `send` works after the call has ended too. */
function intercept(t: TestContext, db: Client, around: (send: Send, count: number) => Promise<unknown>): void {
  const api = db.api as Transport
  const send = api.send.bind(api)
  let count = 0
  t.mock.method(api, 'send', (...[request, attempt, options, resolve, reject]: Parameters<typeof send>) => {
    if (!/^\/v1\/(txn|packed\/(write|span)|leases)/.test(request.url))
      return send(request, attempt, options, resolve, reject)
    const sendCopy = () =>
      new Promise((...settle) =>
        send(
          request,
          { ...attempt, deadlineMs: portableClock.monotonic() + 15_000, isOver: false },
          options,
          ...settle,
        ),
      )
    around(sendCopy, ++count).then(resolve, reject)
  })
}

/** The request with this number stays in the network, until the returned function delivers it. */
function delay(t: TestContext, db: Client, number = 1): Send {
  let late: Send
  intercept(t, db, (send, count) => {
    if (count !== number) return send()
    late = send
    return Promise.reject(lost)
  })
  return () => late().catch(() => {})
}

testBoth('a late copy of a grant does not bring back a lease that has ended', async (t) => {
  const { db } = await start(t)
  const deliver = delay(t, db)
  const lease = await db.leases.grant(minute)
  await db.leases.revoke(lease)
  await deliver()
  await assert.rejects(db.leases.keepAlive(lease), { code: 'store.no_such_lease' })
})

const writes: Record<string, (db: Client) => Promise<unknown>> = {
  put: (db) => db.put('a', 'old'),
  delete: (db) => db.delete('a'),
  'put with a key': (db) => db.put('a', 'old', { idempotencyKey: 'k' }),
  batch: (db) => db.batch().put('a', 'old').commit(),
  'batch across shards': (db) => db.batch().put('a', 'old').put('b', '').commit(),
}

for (const [name, write] of Object.entries(writes)) {
  testBoth(`a copy of a ${name} that is a day late changes nothing`, async (t) => {
    const { db, other, pass } = await start(t)
    const deliver = delay(t, db)
    await write(db)
    await other.put('a', 'new')
    pass(day)
    await deliver()
    assert.equal(textOf(await other.get('a')), 'new')
  })

  test(`a ${name} runs once if the shard's time jumps before its retry, and fails with an unknown outcome`, async (t) => {
    const { db, other, pass } = await start(t)
    intercept(t, db, async (send, count) => {
      if (count > 1) return send()
      await send()
      await other.put('a', 'new')
      pass(day)
      throw lost
    })
    await assert.rejects(write(db), lost)
    assert.equal(textOf(await other.get('a')), 'new')
  })
}

test('a repeated call keeps its receipt for as long as its own copies can run', async (t) => {
  const { db, other, pass } = await start(t)
  const deliver = delay(t, db, 2)
  await db.put('a', 'old', { idempotencyKey: 'k' })
  await other.put('a', 'new')
  pass(10 * minute - 10 * second)
  await db.put('a', 'old', { idempotencyKey: 'k' })
  pass(15 * second)
  await deliver()
  assert.equal(textOf(await other.get('a')), 'new')
})

test('a full store remembers its deletes', async (t) => {
  const { db, other, stores } = await start(t, {}, { log: { storedBytesMax: 2 ** 22, segmentBytes: 2 ** 20 } })
  await other.put('a', 'old')
  for (const size of [100_000, 1000, 10]) {
    const fill = async (): Promise<void> => {
      for (let count = 0; ; count++) await other.put(`{a}${size} ${count}`, 'x'.repeat(size))
    }
    await assert.rejects(fill, { status: 507 })
  }
  const records = (): number => stores.reduce((sum, { owner }) => sum + owner.count(294), 0)
  const before = records()
  assert.equal(await db.delete('a'), true)
  assert.equal(records(), before + 1)
})

for (const aheadMs of [-day, day]) {
  testBoth(`a client whose clock jumps by ${aheadMs} ms writes once, and learns the time of the shard`, async (t) => {
    const { db } = await start(t)
    t.mock.method(portableClock, 'now', () => Date.now() + aheadMs)
    let requests = 0
    intercept(t, db, (send, count) => {
      requests = count
      return send()
    })
    const counts = db.keyspace('counts', { key: utf8, value: u64 })
    assert.deepEqual([await counts.increment('a'), await counts.increment('a'), requests], [1, 2, 3])
  })
}

test('a node that repeats a write itself does not pass a refusal of its deadline on', async (t) => {
  const { db, other, host, pass } = await start(t)
  const call = host.call.bind(host)
  const { mock } = t.mock.method(host, 'call', async (...given: Parameters<typeof call>) => {
    mock.restore()
    await call(...given)
    await other.put('a', 'new')
    pass(day)
    throw routingErrors.outcome_unknown({ reason: 'a failover' })
  })
  await assert.rejects(db.put('a', 'old'), { status: 504 })
  assert.equal(textOf(await other.get('a')), 'new')
})

for (const [name, options] of Object.entries({ shared: {}, 'with a key': { idempotencyKey: 'k' } })) {
  test(`a batch that was in doubt when it started early is never reported as not sent, ${name}`, async (t) => {
    const { db } = await start(t, { timeout: 300 })
    const [isSent, isRefused] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    intercept(t, db, async (send, count) => {
      if (count === 2) throw lost
      if (count === 3) return send().finally(isRefused.resolve)
      if (count > 3) throw unreachable
      isSent.resolve()
      await isRefused.promise
      return send()
    })
    const first = db.batch().put('a', '1').commit({ timeout: 60_000 })
    await isSent.promise
    const second = db.batch().put('a', '2').commit(options)
    await Promise.all([first, assert.rejects(second, { code: 'client.timeout' })])
  })
}

for (const [status, code] of [
  [401, 'http.unauthorized'],
  [507, 'engine.full'],
] as const) {
  test(`${code} on a retry does not deny the first attempt`, async (t) => {
    const { db } = await start(t)
    const refusal = new ServerError({ status, code, message: '', retry: 'no', details: {} })
    intercept(t, db, (_, count) => Promise.reject(count % 2 === 1 ? lost : refusal))
    for (const write of Object.values(writes)) await assert.rejects(write(db), lost)
  })
}

/** One client's writes of a key take effect in the order of their calls, however its requests are delayed. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { collect, openShards, serve } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { portableClock, SharedTimers } from '@orbitkv/runtime/portable'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import {
  asDatabase,
  type Client,
  type ConnectOptions,
  clientErrors,
  connect,
  structured,
  u64,
  utf8,
} from 'orbitkv/client'
import { interceptRequests, mockSend } from './places.ts'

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
          kind === 'put'
            ? texts.put(key, value, options)
            : texts.batch().put(key, value).put(other, value).commit(options)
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
  assert.equal(await historyOf(db, '{t}é'), '3,2,1')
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

type Write = (db: Client, key: string, value: string) => Promise<unknown>
const putting: Write = (db, key, value) => db.put(key, value)
const batching: Write = (db, key, value) => db.batch().put(key, value).commit()
const batchingOnce: Write = (db, key, value) =>
  db
    .batch()
    .put(key, value)
    .commit({ idempotencyKey: `${key}-${value}` })

/** Makes the client's requests wait, until `restore`. Calling one of `held` sends it, and resolves with its reply. */
function holdRequests(t: TestContext, db: Client): { held: (() => Promise<void>)[]; restore: () => void } {
  const held: (() => Promise<void>)[] = []
  const hold = (send: () => Promise<unknown>) =>
    new Promise((resolve, reject) => held.push(() => send().then(resolve, reject)))
  return { held, restore: interceptRequests(t, db, hold) }
}

async function passTurns(): Promise<void> {
  for (let turns = 0; turns < 3; turns++) await realClock.turn()
}

async function historyOf(db: Client, key: string): Promise<string> {
  return (await collect(db.history(key))).map(({ value }) => Buffer.from(value)).join()
}

for (const [what, writes, options] of [
  ['batches', [batching, batching, batching, batching], {}],
  ['unretried batches', [batching, batching, batching, batching], { retryWrites: false }],
  ['batches with idempotency keys', [batchingOnce, batchingOnce, batchingOnce, batchingOnce], {}],
  ['puts and batches', [putting, batching, putting, batchingOnce], {}],
] as const) {
  test(`${what} of one key are in flight together, and one that arrives early is sent again`, async (t) => {
    const { db, server } = await start(t, options)
    for (const [key, requests] of [
      ['ordered', 4],
      ['reversed', 7],
    ] as const) {
      const { held, restore } = holdRequests(t, db)
      server.replies.length = 0
      const written: Promise<unknown>[] = []
      // The writes of one turn would share a request.
      for (const write of writes) {
        written.push(write(db, key, `${written.length + 1}`))
        await passTurns()
      }
      restore()
      for (const send of key === 'reversed' ? held.toReversed() : held) await send()
      await Promise.all(written)
      assert.equal(held.length, writes.length)
      assert.equal(server.replies.filter((route) => route !== 'cluster').length, requests)
      assert.equal(await historyOf(db, key), '4,3,2,1')
    }
  })
}

test('a batch does not overtake an earlier one through the repetition of an old call between them', async (t) => {
  const { db } = await start(t)
  await batchingOnce(db, 'a', 'old')
  const { held, restore } = holdRequests(t, db)
  const written = [batching(db, 'a', '1'), batchingOnce(db, 'a', 'old'), batching(db, 'a', '2')]
  await passTurns()
  restore()
  for (const send of [...held.slice(1), held[0]]) await send()
  await Promise.all(written)
  assert.equal(held.length, written.length)
  assert.equal(await historyOf(db, 'a'), '2,1,old')
})

test('overlapping puts of one key share requests although their timeouts differ', async (t) => {
  const { db, server } = await start(t)
  const values = Array.from({ length: 100 }, (_, at) => at)
  await Promise.all(values.map((value) => db.put('a', `${value}`, { timeout: 50_000 + value })))
  assert.equal(server.replies.filter((route) => route === 'packedWrite').length, 2)
  assert.equal(await historyOf(db, 'a'), values.toReversed().join())
})

/** Gives the client a simulated clock. `pass` advances it. */
function simulateTime(t: TestContext): { clock: SimulatedClock; pass: (ms: number) => Promise<void> } {
  const clock = new SimulatedClock()
  t.mock.method(portableClock, 'monotonic', () => clock.monotonic())
  t.mock.method(portableClock, 'after', (ms: number, run: () => void) => clock.after(Math.max(ms, 0), run))
  t.mock.method(SharedTimers.prototype, 'after', (ms: number, run: () => void) => clock.after(ms, run))
  const pass = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 50) {
      await passTurns()
      await clock.advanceSettling(50)
    }
  }
  return { clock, pass }
}

for (const retryWrites of [true, false]) {
  test(`a write behind a stalled put fails at its own shorter timeout, with retryWrites ${retryWrites}`, async (t) => {
    const { db } = await start(t, { retryWrites })
    const texts = db.keyspace('texts', { key: utf8, value: utf8 })
    // The first write also compares the value codec.
    await texts.put('b', '')
    const { clock, pass } = simulateTime(t)
    interceptRequests(t, db, () => new Promise(() => {}))
    const writes = [
      (timeout: number) => texts.put('a', '', { timeout }),
      (timeout: number) => texts.merge('a', () => '', { timeout }),
      (timeout: number) => texts.delete('a', { timeout }),
      (timeout: number) => texts.batch().put('a', '').commit({ timeout }),
      (timeout: number) => texts.put('a', '', { timeout, keepExpiry: true }),
      (timeout: number) => texts.put('a', '', { timeout }),
      (timeout: number) => texts.put('a', '', { timeout }),
    ]
    const timeouts = [3000, 500, 1000, 700, 600, 1200, 300]
    const startMs = clock.monotonic()
    const failures = writes.map((write, at) =>
      write(timeouts[at]).catch(({ code }) => [code, 100 * Math.round((clock.monotonic() - startMs) / 100)]),
    )
    await pass(7000)
    assert.deepEqual(
      await Promise.all(failures),
      timeouts.map((timeout) => ['client.timeout', timeout]),
    )
  })
}

test('a queue of writes that moves times none of them out', async (t) => {
  const { db } = await start(t, { timeout: 1000 })
  const texts = db.keyspace('texts', { key: utf8, value: utf8 })
  const { pass } = simulateTime(t)
  const { held, restore } = holdRequests(t, db)
  const merges = [1, 2].map(() => texts.merge('a', () => 'merged'))
  const writes = [texts.put('a', 'put'), texts.batch().put('a', 'batch').commit()]
  await pass(800)
  let hasMerged = false
  void merges[0].then(() => (hasMerged = true))
  for (; !hasMerged; await passTurns()) await held.shift()?.()
  await pass(400)
  restore()
  for (const send of held) await send()
  assert.deepEqual(
    (await Promise.allSettled([...merges, ...writes])).map(({ status }) => status),
    new Array(4).fill('fulfilled'),
  )
})

test('in an outage, the writes of one key each fail at their own timeout', async (t) => {
  const { db } = await start(t, { timeout: 1000 })
  const { clock, pass } = simulateTime(t)
  interceptRequests(t, db, () => new Promise(() => {}))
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

test('in an outage, the queued writes of an indexed record fail within two timeouts', async (t) => {
  const { db } = await start(t, { timeout: 1000 })
  const indexes = { all: { by: (text: string) => text } }
  const texts = asDatabase(db).keyspace('texts', { key: utf8, value: utf8, indexes })
  await texts.put('a', '')
  const { pass } = simulateTime(t)
  interceptRequests(t, db, () => new Promise(() => {}))
  const codes: string[] = []
  for (let count = 0; count < 8; count++) texts.put('a', `${count}`).catch(({ code }) => codes.push(code))
  await pass(2500)
  assert.deepEqual(codes, new Array(8).fill('client.timeout'))
})

test('the increments of one key keep their order when a rate limit refuses one of them', async (t) => {
  const { db, server } = await start(t)
  const counts = db.keyspace('counts', { key: utf8, value: u64 })
  await counts.increment('a')
  let asked = 0
  t.mock.getter(server.access.rates, 'isOn', () => true)
  t.mock.method(server.access.rates, 'admit', () =>
    ++asked === 5 ? { what: 'commands', metered: 'user', waitMs: 1 } : undefined,
  )
  const expected = Array.from({ length: 10 }, (_, at) => at + 2)
  assert.deepEqual(await Promise.all(expected.map(() => counts.increment('a'))), expected)
  assert.ok(asked > 10)
})

for (const retryWrites of [true, false]) {
  test(`no later write overtakes an increment of a very long number, with retryWrites ${retryWrites}`, async (t) => {
    const { db } = await start(t, { retryWrites })
    const counts = db.keyspace('counts', { key: utf8, value: structured<bigint>() })
    const long = 10n ** 5000n
    const laterWrites = [
      () => counts.put('a', 7n),
      () => counts.batch().put('a', 7n).commit(),
      () => counts.put('a', 7n, { ack: 'quorum' }),
      () => counts.merge('a', () => 7n),
    ]
    for (const write of laterWrites) {
      await counts.put('a', long)
      const [first, second, , last] = await Promise.all([
        counts.increment('a'),
        counts.increment('a'),
        write(),
        counts.increment('a'),
      ])
      assert.ok(first === long + 1n && second === long + 2n, `${write}`)
      assert.deepEqual([last, await counts.get('a')], [8n, 8n])
    }
  })
}

test('a late copy of a request runs none of the writes that the shard has left to the client', async (t) => {
  const { db } = await start(t)
  const counts = db.keyspace('counts', { key: utf8, value: structured<bigint>() })
  await counts.put('a', 10n ** 5000n)
  let sendCopy: (() => Promise<unknown>) | undefined
  mockSend(t, db, (request, send) => {
    if (request.url.includes('/write')) sendCopy ??= () => send(request, true)
    return send(request)
  })
  await Promise.all([counts.increment('a'), counts.put('a', 7n)])
  await sendCopy!()
  assert.equal(await counts.get('a'), 7n)
})

test('a write beside a very long number takes effect once although its reply is lost and its retry is refused', async (t) => {
  const { db, server } = await start(t)
  const counts = db.keyspace('counts', { key: utf8, value: structured<bigint>() })
  await counts
    .batch()
    .put('{a}long', 10n ** 5000n)
    .put('{a}short', 0n)
    .commit()
  let asked = 0
  t.mock.getter(server.access.rates, 'isOn', () => true)
  const { mock } = t.mock.method(server.access.rates, 'admit', () => undefined)
  const restore = interceptRequests(t, db, async (send) => {
    await send()
    restore()
    const refusal = { what: 'commands', metered: 'user', waitMs: 1 }
    mock.mockImplementation((() => (++asked === 2 ? refusal : undefined)) as never)
    throw clientErrors.connection_lost({ url: 'the server', reason: 'a test' })
  })
  const [, short] = await Promise.all([counts.increment('{a}long'), counts.increment('{a}short')])
  assert.deepEqual([short, await counts.get('{a}short')], [1n, 1n])
  assert.ok(asked > 2)
})

test('close waits for the writes that wait for their turn', async (t) => {
  const { db } = await start(t)
  const writes = [db.put('a', '1'), db.batch().put('a', '2').commit(), db.delete('a')]
  await db.close()
  assert.equal((await Promise.all(writes))[2], true)
})

test('close lets a range that has begun read its first page', async (t) => {
  const { db } = await start(t)
  const texts = db.keyspace('texts', { key: utf8, value: utf8 })
  await Promise.all([db.put('a', '1'), texts.put('a', '1')])
  const firsts = [db.range(), texts.range()].map((range) => range[Symbol.asyncIterator]().next())
  const [, ...found] = await Promise.all([db.close(), ...firsts])
  assert.deepEqual(
    found.map(({ done }) => done),
    [false, false],
  )
})

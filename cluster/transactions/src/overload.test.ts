/** More transactions than a worker can run. Each message takes the same share of one simulated processor. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { putChange } from '@orbitkv/engine'
import { logConfig, openLogEngine } from '@orbitkv/engine-log'
import { type Call, Job, Router, SlotMap } from '@orbitkv/routing'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type Shard, ShardHost } from '@orbitkv/shard'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { encode } from '@orbitkv/transport'
import { coordinate, ticketFor, transactionService } from './index.ts'

const slots = SlotMap.even(4)
const messageMs = 1
/** Messages arrive together at this interval, which makes the simulation cheaper. */
const stepMs = 20
/** A transaction on two shards takes a `prepare` and a `commit`. */
const capacityPerSecond = 1000 / (2 * messageMs)

interface Request {
  readonly key: string
  readonly shards: readonly number[]
  readonly timeoutMs: number
  readonly ticket: string | undefined
  readonly itemCount: number
}

function writer(shard: Shard) {
  const apply = (key: string, records = []) =>
    void shard.store.owner.write([putChange(0, Buffer.from(key), Buffer.from('x')), ...records])
  const call = ({ key, shards, timeoutMs, ticket, itemCount }: Request) =>
    coordinate(shard, {
      service: 'writer',
      parts: new Map(
        shards.map((id) => [id, { slots: [slots.lastSlotOf(id)], keys: { writes: [key], reads: [] }, work: key }]),
      ),
      acknowledgement: 'quorum',
      timeoutMs,
      ticket,
      itemCount,
      decide: (_, records) => ({ isCommitted: true, value: apply(key, records as never) }),
    })
  return { vote: () => ({ canCommit: true, value: 0 }), apply, call }
}

async function startWorker(t: TestContext) {
  const clock = new SimulatedClock()
  const down = new Set<number>()
  let busyUntilMs = 0
  async function call(message: Call) {
    if (message.service !== 'writer') {
      busyUntilMs = Math.max(busyUntilMs, clock.monotonic()) + messageMs
      await clock.sleep(Math.ceil(busyUntilMs / stepMs) * stepMs - clock.monotonic())
    }
    return host.call(message)
  }
  const router = new Router({ slots, locate: (shard) => (down.has(shard) ? undefined : { call }) }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  let lastId = 0
  host.register(transactionService({ randomUint32: () => ++lastId }))
  host.register({ name: 'writer', start: writer })
  t.after(() => host.stop())
  for (const id of slots.shards) {
    const config = logConfig.parse({ segmentBytes: 2 ** 20, zeroAheadBytes: 8192, reserveBytes: 0 })
    const engine = await openLogEngine('/data', { disk: new SimulatedDisk({ seed: id }), clock, config })
    const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({}) })
    t.after(() => store.close())
    host.attach(id, store)
  }
  /** Resolves to `committed` or the code of the error. */
  const write = (shards: number[], timeoutMs: number, job?: Job, itemCount = 2): Promise<string> =>
    router
      .call(
        shards[0],
        'writer',
        { key: `${++lastId}`, shards, timeoutMs, ticket: ticketFor(router, job), itemCount },
        { timeoutMs, job },
      )
      .then(
        () => 'committed',
        ({ code }) => code,
      )
  async function until<Value>(promise: Promise<Value>): Promise<Value> {
    let isDone = false
    void promise.finally(() => (isDone = true))
    while (!isDone) await clock.advanceSettling(stepMs)
    return promise
  }
  const applied = (): number => host.shard(3)!.store.owner.count(0)
  return { clock, router, host, down, write, until, applied }
}

test('overload costs only the excess, and little is done for callers who have left', async (t) => {
  const { clock, write, until, applied } = await startWorker(t)
  const outcomes: Record<string, number> = {}
  const endMs = clock.monotonic() + 4500
  async function caller(_: unknown, index: number): Promise<void> {
    while (clock.monotonic() < endMs) {
      const outcome = await write([index % 3, 3], 4000)
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1
    }
  }
  await until(Promise.all(Array.from({ length: 5000 }, caller)))
  const seconds = (clock.monotonic() - endMs + 4500) / 1000
  assert.equal(await until(write([0, 3], 2000)), 'committed')
  await until(clock.sleep(2000))
  const report = JSON.stringify({ ...outcomes, applied: applied(), seconds })
  assert.ok(outcomes.committed >= 0.8 * capacityPerSecond * seconds, report)
  assert.ok(applied() - outcomes.committed <= 0.15 * outcomes.committed, report)
  assert.ok(outcomes['routing.overloaded'] > 5000, report)
})

test('a burst that needs nearly all of its time is not refused', async (t) => {
  const { write, until } = await startWorker(t)
  const outcomes = await until(Promise.all(Array.from({ length: 1800 }, (_, i) => write([i % 3, 3], 4000))))
  assert.deepEqual(new Set(outcomes), new Set(['committed']))
})

for (const obstacle of ['a lock on another shard', 'a shard that is down']) {
  test(`transactions that wait for ${obstacle} keep no others waiting`, async (t) => {
    const { host, down, write, until } = await startWorker(t)
    if (obstacle.includes('lock')) host.shard(3)!.locks.take([slots.lastSlotOf(3)])
    else down.add(3)
    const stuck = Array.from({ length: 1000 }, (_, i) => write([i % 3, 3], 20_000))
    assert.equal(await until(write([0, 1], 4000)), 'committed')
    assert.equal(await Promise.race([...stuck, 'still waiting']), 'still waiting')
  })
}

test('a worker runs only a few large transactions at a time', async (t) => {
  const { write, until, applied } = await startWorker(t)
  for (const [itemCount, expected] of [
    [2, 10],
    [4000, 4],
    [1_000_000, 4],
  ]) {
    const before = applied()
    const writes = Array.from({ length: 10 }, () => write([0, 3], 4000, undefined, itemCount))
    const together = await until(writes[0].then(() => applied() - before))
    assert.deepEqual(await until(Promise.all(writes)), Array(10).fill('committed'))
    assert.equal(together, expected)
  }
})

test('a shard that hands over its role sends its waiting transactions to the next leader', async (t) => {
  const { host, write, until, applied } = await startWorker(t)
  const writes = Array.from({ length: 800 }, () => write([0, 3], 10_000))
  const { store } = host.shard(0)!
  await until(host.drain(0))
  assert.equal(applied(), 342)
  host.attach(0, store)
  assert.deepEqual([new Set(await until(Promise.all(writes))), applied()], [new Set(['committed']), 800])
})

test('a transaction whose caller has gone leaves the line, and one that has started runs to its end', async (t) => {
  const { write, until, applied } = await startWorker(t)
  const jobs = Array.from({ length: 1000 }, () => new Job())
  const writes = jobs.map((job) => write([0, 3], 10_000, job))
  for (const job of [jobs[0], jobs[999]]) job.abandon()
  const outcomes = await until(Promise.all(writes))
  assert.deepEqual([outcomes[0], outcomes[999], applied()], ['committed', 'routing.overloaded', 999])
})

for (const locked of [0, 2, 3]) {
  const outcome = locked === 3 ? 'commits, since it has no other lock to take' : 'does not commit'
  test(`a transaction whose caller has gone while it waited for a lock on shard ${locked} ${outcome}`, async (t) => {
    const { clock, host, write, until, applied } = await startWorker(t)
    const unlock = host.shard(locked)!.locks.take([slots.lastSlotOf(locked)])
    const job = new Job()
    const writes = [write([0, 2, 3], 10_000, job), write([0, 2, 3], 10_000, new Job())]
    await until(clock.sleep(100))
    job.abandon()
    await until(clock.sleep(100))
    unlock()
    const expected = locked === 3 ? ['committed', 'committed', 2] : ['routing.unavailable', 'committed', 1]
    assert.deepEqual([...(await until(Promise.all(writes))), applied()], expected)
  })
}

test('a withdrawal has its golden bytes', async (t) => {
  const { router, write, until } = await startWorker(t)
  const calls = t.mock.method(router, 'call').mock
  const job = new Job()
  const written = write([0, 3], 1000, job)
  job.abandon()
  await until(written)
  const sent = calls.calls.map((call) => Object(call.arguments[2])).find(({ kind }) => kind === 'withdraw')
  const golden = readFileSync(new URL('../../../fixtures/cluster-v8/withdraw.bin', import.meta.url))
  assert.deepEqual(encode({ ...sent, ticket: 'a.1' }), golden)
})

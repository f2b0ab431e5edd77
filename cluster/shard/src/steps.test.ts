/** The load step. Each test decides which keys are on disk, and when they arrive. */

/// <reference lib="es2024.promise" />

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Loads } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { type Call, Router, SlotMap } from '@orbitkv/routing'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { runInBackground, ShardHost } from './index.ts'
import { waitingCallsMax } from './steps.ts'

interface Read {
  readonly key: string
  readonly order?: string
}

async function setUp(context: TestContext, ...coldKeys: string[]) {
  const clock = new SimulatedClock()
  const engine = await openLogEngine('/data', { disk: new MemoryDisk(), clock, config: { reserveBytes: 0 } })
  Object.defineProperty(engine, 'mayMiss', { value: true })
  const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({}) })
  const router = new Router({ slots: SlotMap.even(1), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  host.attach(0, store)
  context.after(() => {
    host.stop()
    return store.close()
  })
  const cold = new Map(coldKeys.map((key) => [key, Promise.withResolvers<void>()]))
  const requested = new Set<string>()
  const ran: string[] = []
  function read({ key }: Read): void {
    const loaded = cold.get(key)?.promise
    if (loaded === undefined) return
    requested.add(key)
    Loads.throwMiss(loaded)
  }
  host.register({
    name: 'reads',
    start: () => ({
      isRestartable: () => true,
      orderOf: ({ order }: Read) => order,
      load: read,
      call: ({ key }: Read) => void ran.push(key),
    }),
  })
  const defaults = { shard: 0, service: 'reads', consistency: 'strong', minRevision: 0 } as const
  const call = (request: Read, options: Partial<Call> = {}) =>
    host.call({ ...defaults, acknowledgement: 'quorum', request, ...options })
  async function arrive(key: string): Promise<void> {
    cold.get(key)!.resolve()
    cold.delete(key)
    await clock.turn()
  }
  return { clock, store, host, requested, ran, read, call, arrive }
}

test('a call waits only for its own loads and for the earlier calls of its order', async (context) => {
  const { requested, ran, call, arrive } = await setUp(context, 'first', 'second')
  const ordered = ['first', 'second', 'third'].map((key) => call({ key, order: 'ann' }))
  await Promise.all([call({ key: 'other', order: 'bob' }), call({ key: 'unordered' })])
  assert.deepEqual([...requested], ['first', 'second'], 'a queued call loads ahead')
  await arrive('second')
  assert.deepEqual(ran, ['other', 'unordered'])
  await arrive('first')
  await Promise.all([...ordered, call({ key: 'fourth', order: 'ann' })])
  assert.deepEqual(ran.slice(2), ['first', 'second', 'third', 'fourth'])
})

test('a call that loses its leader or its slot while it waits is refused as not run', async (context) => {
  const { store, host, ran, call, arrive } = await setUp(context, 'a', 'b')
  const moved = assert.rejects(call({ key: 'a' }, { slots: [16_383] }), { code: 'routing.wrong_shard' })
  host.router.locator = { ...host.router.locator, slots: SlotMap.even(2) }
  await Promise.all([moved, arrive('a')])
  const deposed = ['b', 'c'].map((key) => assert.rejects(call({ key, order: 'ann' }), { code: 'routing.not_leader' }))
  host.attach(0, store, { role: 'leader', epoch: 1 })
  await Promise.all([...deposed, arrive('b')])
  assert.deepEqual(ran, [])
})

test('past the limit of waiting calls, a miss is refused and a cached key is still served', async (context) => {
  const { ran, call, arrive } = await setUp(context, 'cold', 'later')
  const waiting = Array.from({ length: waitingCallsMax }, () => call({ key: 'cold' }))
  await assert.rejects(call({ key: 'cold' }), { code: 'routing.overloaded' })
  await call({ key: 'cached' })
  await Promise.all([...waiting, arrive('cold')])
  await Promise.all([call({ key: 'later' }), arrive('later')])
  assert.equal(ran.length, waitingCallsMax + 2)
})

test('a timed call tells how long it was queued and loading', async (context) => {
  const { clock, call, arrive } = await setUp(context, 'a', 'b')
  const replies = Promise.all([call({ key: 'a', order: 'ann' }), call({ key: 'b', order: 'ann' }, { isTimed: true })])
  clock.advance(3)
  await arrive('a')
  clock.advance(4)
  await arrive('b')
  const [plain, timed] = await replies
  assert.equal(plain.times, undefined)
  assert.deepEqual({ ...timed.times }, { queuedMs: 3, loadingMs: 4, runningMs: 0, committingMs: 0 })
})

test('a background task has one step at a time', async (context) => {
  const { host, read, arrive } = await setUp(context, 'a')
  const task = { steps: 0 }
  const step = (): void =>
    runInBackground(host.shard(0)!, task, () => {
      read({ key: 'a' })
      task.steps++
    })
  step()
  step()
  await arrive('a')
  assert.equal(task.steps, 1)
  step()
  assert.equal(task.steps, 2)
})

/** The reply gate, role changes and ticks, over a real store. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { putChange } from '@orbitkv/engine'
import { logConfig, openLogEngine } from '@orbitkv/engine-log'
import { type Call, etcdShard } from '@orbitkv/routing'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { hostStore, type Shard } from './index.ts'
import { assertSessionHolds } from './session.ts'

async function setUp(context: TestContext) {
  const clock = new SimulatedClock()
  const engine = await openLogEngine('/data', {
    disk: new SimulatedDisk({ seed: 1 }),
    clock,
    config: logConfig.parse({}),
  })
  const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({}) })
  const errors: unknown[] = []
  const host = hostStore(store, clock, (error) => errors.push(error))
  context.after(() => {
    host.stop()
    return store.close()
  })
  host.register({ name: 'run', onFollowers: true, start: () => ({ call: (run: () => unknown) => run() }) })
  const defaults = {
    shard: 0,
    service: 'run',
    consistency: 'strong',
    minRevision: 0,
    acknowledgement: 'quorum',
  } as const
  const run = (request: () => unknown, options: Partial<Call> = {}) => host.call({ ...defaults, request, ...options })
  const write = (key: string) => store.owner.write([putChange(0, Buffer.from(key), Buffer.from('1'))])
  return { clock, store, host, errors, run, write }
}

test('replies and errors wait for the commit of what they could have seen', async (context) => {
  const { store, run, write } = await setUp(context)
  assert.equal((await run(() => write('a'))).revision, 1)
  assert.ok(store.has('a'))
  write('b')
  await run(() => 0, { consistency: 'eventual' })
  assert.ok(!store.has('b'))
  await assert.rejects(
    run(() => assert.fail('conflict')),
    /conflict/,
  )
  assert.ok(store.has('b'))
})

test('a read waits only for the changes that it has seen, and for those of its session', async (context) => {
  const { store, host, run, write } = await setUp(context)
  host.register({ name: 'read', start: () => ({ call: (read: () => unknown) => read(), isRead: () => true }) })
  const read = (key: string, minRevision = 0) =>
    run(() => store.owner.get(0, Buffer.from(key), 0, key.length) !== undefined, { service: 'read', minRevision })
  await run(() => write('a'))
  write('b')
  assert.deepEqual(await read('a'), { value: true, revision: 1 })
  assert.ok(!store.has('b'))
  assert.deepEqual(await read('b'), { value: true, revision: 2 })
  assert.ok(store.has('b'))
  write('c')
  assert.deepEqual(await read('a', 3), { value: true, revision: 3 })
})

test('the calls of one turn share a sync', async (context) => {
  const { store, run, write } = await setUp(context)
  await run(() => write('first'))
  const before = store.stats().syncs
  await Promise.all(Array.from({ length: 100 }, (_, i) => run(() => write(`key${i}`))))
  assert.equal(store.stats().syncs - before, 1)
})

test('a role change rebuilds services and leaves calls in flight with an unknown outcome', async (context) => {
  const { store, host, run, write } = await setUp(context)
  const events: string[] = []
  host.register({ name: 'elsewhere', shard: etcdShard, start: () => assert.fail('wrong shard') })
  host.register({
    name: 'leaders',
    start({ epoch }) {
      events.push(`start ${epoch}`)
      return { stop: () => events.push(`stop ${epoch}`) }
    },
  })
  const inFlight = run(() => write('a'))
  host.attach(0, store, { role: 'follower', epoch: 1 })
  await assert.rejects(inFlight, { code: 'routing.outcome_unknown' })
  await assert.rejects(
    run(() => 1),
    { code: 'routing.not_leader' },
  )
  await assert.rejects(
    run(() => 1, { consistency: 'session', minRevision: 9 }),
    { code: 'routing.not_leader' },
  )
  assert.equal((await run(() => 1, { consistency: 'eventual' })).value, 1)
  host.attach(0, store, { role: 'leader', epoch: 2 })
  assert.deepEqual(events, ['start 0', 'stop 0', 'start 2'])
})

test('a draining shard finishes its calls and refuses new ones', async (context) => {
  const { store, host, run, write } = await setUp(context)
  const inFlight = run(() => write('a'))
  const drained = host.drain(0)
  await assert.rejects(
    run(() => write('b')),
    { code: 'routing.not_leader' },
  )
  await drained
  assert.ok(store.has('a'))
  await inFlight
})

test('what a tick writes is committed, even if another tick throws', async (context) => {
  const { clock, store, host, errors, write } = await setUp(context)
  host.register({ name: 'failing', start: () => ({ tick: () => assert.fail('tick') }) })
  host.register({ name: 'writing', start: () => ({ tick: () => write('a') }) })
  clock.advance(100)
  for (let turns = 0; turns < 100 && !store.has('a'); turns++) await clock.turn()
  assert.ok(store.has('a'))
  assert.equal(errors.length, 1)
})

test('a session that has seen a revision which the leader never reached is refused', async (context) => {
  const { run, write } = await setUp(context)
  const { revision } = await run(() => write('a'))
  const read = (minRevision: number) => run(() => 1, { consistency: 'session', minRevision })
  assert.equal((await read(revision)).value, 1)
  await assert.rejects(read(revision + 1), { code: 'routing.session_lost' })
})

test('either half of a split accepts a session with a later revision of the other half', async (context) => {
  const { store } = await setUp(context)
  for (const first of [0, 8192]) {
    const half: Partial<Shard> = {
      id: 0,
      role: 'leader',
      store,
      ownership: { first, last: first + 8191, isSwept: true },
    }
    assertSessionHolds(half as Shard, 50)
    assert.throws(() => assertSessionHolds(half as Shard, 10 ** 9), { code: 'routing.session_lost' })
  }
})

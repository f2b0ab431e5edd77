/** Nothing is lost or repeated silently: long retries, replaced reminders, deploys, renewed logins and refusals. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { day, hour, minute } from '@orbitkv/base'
import { type HistoryStart, historyChange, Loads } from '@orbitkv/engine'
import type { ShardOwner } from '@orbitkv/store'
import { type ActorCallOptions, type ActorContext, defineActor } from './api/index.ts'
import type { GatewayCallOptions } from './gateway.ts'
import { callActor } from './runtime/environment.ts'
import { keyspaces } from './storage/keys.ts'
import { Counter, gate, outcomeOf, type State, scripted, take, World } from './world-suite.ts'

test('a nested call happens once through a downtime of days, and its reply goes an hour after the success', async (t) => {
  const { type, script } = scripted({ attempts: 5, retryDelay: minute })
  const world = new World(t)
  let isUp = false
  const pay = script(async (ctx) => {
    await ctx.call(Counter, 'account').add(100)
    if (!isUp) throw new Error('the provider is down')
    ctx.state.n++
  })
  await (await world.open([type, Counter])).get(type, 'a').other(script((ctx) => ctx.send(type, 'b').run(pay)))
  await world.pass(100)
  isUp = true
  let actors = await world.downtime(20 * day, [type, Counter])
  await world.pass(6000)
  assert.deepEqual(
    [(await actors.inspect(type, 'b')).state, await actors.get(Counter, 'account').read()],
    [{ n: 1 }, 100],
  )
  actors = await world.downtime(hour, [type, Counter])
  await world.pass(1000)
  assert.equal(actors.store.owner.count(keyspaces.receipts), 0)
})

test('a reminder that waits commits if it is replaced, but not if it is cancelled or its actor deleted', async (t) => {
  const { type, script } = scripted({ reentrant: true })
  const world = new World(t)
  const actors = await world.open([type])
  const { opened, open } = gate()
  const signals: Record<string, AbortSignal> = {}
  const charge = script(async (ctx) => {
    signals[ctx.id] = ctx.signal
    await ctx.wait(opened)
    ctx.state.n++
  })
  const plan = (after: number) => script((ctx) => ctx.remind('run', { after, args: [charge] }))
  const ids = ['replaced', 'cancelled', 'deleted']
  for (const id of ids) await actors.get(type, id).run(plan(0))
  await world.pass(200)
  await actors.get(type, 'replaced').run(plan(day))
  await actors.get(type, 'cancelled').other(script((ctx) => ctx.cancelReminder('run')))
  await actors.delete(type, 'deleted')
  open()
  await world.pass(200)
  const infos = await Promise.all(ids.map((id) => actors.inspect(type, id)))
  assert.deepEqual(
    infos.map(({ state, reminders }) => [state, reminders.length]),
    [
      [{ n: 1 }, 1],
      [{ n: 0 }, 0],
      [undefined, 0],
    ],
  )
  assert.equal(signals.cancelled.reason.code, 'actors.cancelled')
  assert.deepEqual(world.errors, [signals.cancelled.reason])
  assert.equal(signals.deleted.reason.code, 'actors.cancelled')
})

test('the only attempt of a reminder counts once it has run for 100 ms, and not before', async (t) => {
  const { type, script } = scripted({ attempts: 1 })
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type])
  let starts = 0
  const pay = script(() => new Promise(() => starts++))
  await actors.get(type, 'a').other(script((ctx) => ctx.remind('run', { after: 0, args: [pay] })))
  await world.pass(1)
  changeLeader()
  await world.pass(1000)
  assert.deepEqual([starts, (await actors.inspect(type, 'a')).deadLetters], [2, []])
  changeLeader()
  await world.pass(1000)
  assert.deepEqual([starts, (await actors.inspect(type, 'a')).deadLetters[0].error.code], [2, 'actors.interrupted'])
})

test('a deploy with a migration lets waiting calls finish, and is not held up by later ones for ever', async (t) => {
  const gates = [gate(), gate()]
  const first = defineActor({
    name: 'chat',
    state: () => ({ log: [] as string[] }),
    reentrant: ['ask'],
    methods: {
      async ask(ctx, index: number) {
        await ctx.wait(gates[index].opened)
        ctx.state.log.push(`answer ${index}`)
      },
      note: (ctx, text: string) => void ctx.state.log.push(text),
    },
  })
  const migrations = { 2: ({ log }: { log: string[] }) => ({ log: [...log, 'migrated'] }) }
  const world = new World(t)
  const { actors, deploy } = await world.host([first])
  const chat = actors.get(first, 'a')
  await chat.note('start')
  const calls = [chat.ask(0)]
  await world.pass(100)
  deploy([{ ...first, version: 2, migrations } as typeof first])
  await chat.note('beside')
  calls.push(chat.ask(1))
  await world.pass(100)
  gates[0].open()
  await calls[0]
  calls.push(chat.note('later'), chat.note('last'))
  await world.pass(100)
  gates[1].open()
  await Promise.all(calls)
  const log = ['start', 'beside', 'answer 0', 'answer 1', 'migrated', 'later', 'last']
  assert.deepEqual((await actors.inspect(first, 'a')).state, { log })
})

test('reminders and messages outlast a migration that throws or breaks the schema', async (t) => {
  const validate = (value: unknown) => ('n' in Object(value) ? { value } : { issues: [{ message: 'n is missing' }] })
  const { type, script } = scripted({ attempts: 1, schema: { '~standard': { validate } } })
  const world = new World(t)
  const { actors, deploy } = await world.host([type])
  const migrateWith = (migration: (old: object) => unknown) =>
    deploy([{ ...type, version: 2, migrations: { 2: migration } } as typeof type])
  const ship = script((ctx) => {
    ctx.state.value = `${ctx.state.value ?? ''}x`
  })
  await actors.get(type, 'a').other(script((ctx) => ctx.remind('run', { after: 500, args: [ship] })))
  migrateWith(() => assert.fail('no coupon'))
  await actors.get(type, 'b').other(script((ctx) => ctx.send(type, 'a').run(ship)))
  await world.pass(2000)
  assert.equal(await outcomeOf(actors.get(type, 'a').run(ship)), 'actors.method_failed')
  migrateWith(() => ({}))
  await world.pass(4000)
  migrateWith((old) => old)
  await world.pass(11_000)
  const { state, deadLetters } = await actors.inspect(type, 'a')
  assert.deepEqual([state, deadLetters], [{ n: 0, value: 'xx' }, []])
})

test('a retry and a cancellation are recognised after a renewal, by a secret key or by callerId', async (t) => {
  const authenticate = ({ credentials }: { credentials: string }) => JSON.parse(credentials)
  const { type, script } = scripted({ authenticate, callerId: 'user' })
  const world = new World(t)
  const { actors } = await world.host([type])
  const add = script((ctx) => ++ctx.state.n)
  const as = (caller: object, options: GatewayCallOptions) => ({ credentials: JSON.stringify(caller), ...options })
  const call = (index: number, caller: object, options: GatewayCallOptions) =>
    outcomeOf(actors.call(type, 'a', 'run', [index], as(caller, options) as ActorCallOptions))
  const own = { idempotencyKey: 'own', idempotencyTtl: 7 * day }
  const secret = { idempotencyKey: 'random', isSecretKey: true }
  assert.deepEqual([await call(add, { user: 'ann', expires: 1 }, own), await call(add, { expires: 1 }, secret)], [1, 2])
  assert.equal(await call(add, { expires: 2 }, secret), 2)
  world.clock.stepWall(6 * day)
  assert.equal(await call(add, { user: 'ann', expires: 2 }, own), 1)
  assert.equal(await call(add, { user: 'bob' }, own), 'actors.idempotency_mismatch')
  assert.equal(await call(add, { user: 'bob' }, { ...own, isSecretKey: true }), 'actors.idempotency_mismatch')
  const hanging = call(
    script(() => new Promise(() => {})),
    { expires: 1 },
    secret,
  )
  await world.pass(100)
  assert.equal(await actors.cancel(type, 'a', as({ expires: 2 }, secret)), true)
  assert.equal(await hanging, 'actors.cancelled')
  assert.equal(await call(add, {}, { ...own, idempotencyTtl: 31 * day }), 'actors.bad_argument')
})

test('a refused caller stores nothing, and an authenticate that cannot reach its service refuses nobody', async (t) => {
  const failures: Record<string, Error> = {
    wrong: new Error('wrong password'),
    down: new Error('no session', { cause: Object.assign(new Error(), { code: 'ECONNREFUSED' }) }),
    declared: Object.assign(new Error('status 503'), { retry: 'later' }),
  }
  const { type } = scripted({
    authenticate: ({ credentials }: { credentials: string }) =>
      failures[credentials] ? Promise.reject(failures[credentials]) : 1,
    authorize: () => false,
    inputs: { other: [] },
  })
  const actors = await new World(t).open([type])
  const { revision } = actors.store.owner
  const as = (credentials: string) => actors.get(type, 'a', { credentials, idempotencyKey: 'k' })
  const calls = [as('eve').run(0), as('eve').other(0), ...Object.keys(failures).map((name) => as(name).run(0))]
  const codes = ['forbidden', 'invalid', 'unauthenticated', 'auth_unavailable', 'auth_unavailable']
  assert.deepEqual(
    await Promise.all(calls.map(outcomeOf)),
    codes.map((code) => `actors.${code}`),
  )
  assert.equal(actors.store.owner.revision, revision)
})

test('a client that was away when it was disconnected stays out, even if its events are gone', async (t) => {
  let connects = 0
  const { type, script } = scripted({ eventsMax: 2, onConnect: () => connects++ })
  const world = new World(t)
  const { actors } = await world.host([type])
  const follow = (from?: string) => actors.events(type, 'a', from, t.signal, { connection: 'a secret' })
  const [{ position }] = await take(follow(), 1)
  await actors.get(type, 'a').other(script((ctx) => ctx.disconnect(ctx.connections()[0].id, 'banned')))
  await world.pass(5000)
  await assert.rejects(take(follow(position), 2), { code: 'actors.disconnected' })
  for (let count = 0; count < 3; count++) await actors.get(type, 'a').other(script((ctx) => ctx.emit('later')))
  await assert.rejects(take(follow(position), 2), { code: 'actors.disconnected', message: /banned/ })
  assert.equal(connects, 1)
})

test('a deleted sender leaves no key, and a delayed copy of its message is still refused', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, router } = await world.host([type, Counter])
  const { owner } = actors.store
  const finish = script((ctx) => [ctx.send(Counter, 'done').add(1), ctx.delete()].length)
  const message = { sequence: (owner.revision + 1) * 1024, method: 'add', args: '[1]', time: world.clock.now() }
  const copy = {
    kind: 'deliver',
    type: 'counter',
    id: 'done',
    sender: { type: 's', id: '0' },
    messages: [message],
  } as const
  for (let id = 0; id < 20; id++) await actors.get(type, String(id)).run(finish)
  await world.pass(6000)
  assert.deepEqual(await callActor(router, copy, {}), { done: 1 })
  await world.pass(21_000)
  assert.deepEqual(
    Object.values(keyspaces).filter((keyspace) => owner.count(keyspace) > 0),
    [keyspaces.states],
  )
  assert.equal(await outcomeOf(callActor(router, copy, {})), 'actors.out_of_order')
  assert.equal(await actors.get(Counter, 'done').read(), 20)
})

test('event ids are not issued again in a new history, and the kept events go on without a gap', async (t) => {
  const { type, script } = scripted({ eventsMax: 3 })
  const { actors, changeLeader } = await new World(t).host([type])
  const emit = () => actors.get(type, 'a').other(script((ctx) => ctx.emit('n', ++ctx.state.n)))
  const follow = (from: string, count: number) => take(actors.subscribe(type, 'a', { from }), count)
  for (let count = 0; count < 3; count++) await emit()
  const last = (await follow('start', 3))[2].id
  const { owner } = actors.store
  const parent = { revision: owner.revision, time: 0 }
  owner.write([historyChange({ revision: owner.revision, cause: 'restore', epoch: 0, parent } as HistoryStart)])
  changeLeader()
  await emit()
  assert.deepEqual(
    (await follow('start', 3)).map(({ data }) => data),
    [2, 3, 4],
  )
  assert.equal((await follow(last, 1))[0].data, 4)
  await assert.rejects(follow(String(Number(last) + 1), 1), { code: 'actors.events_expired' })
  await actors.get(type, 'all lost').other(script((ctx) => ctx.emit('n')))
  await assert.rejects(take(actors.subscribe(type, 'all lost', { from: last }), 1), { code: 'actors.events_expired' })
})

/** Makes the first read of each of the actors' keys a miss. `blocked` lists those that could not wait. */
function evictKeys(t: TestContext, owner: ShardOwner): { blocked: string[]; loaded: Set<string> } {
  const get = owner.get.bind(owner)
  const loaded = new Set<string>()
  const blocked: string[] = []
  Object.defineProperty(owner, 'mayMiss', { value: true })
  t.mock.method(owner, 'get', (...args: Parameters<typeof get>) => {
    const name = Buffer.from(args[1]).toString('latin1', 2).replaceAll('\0', ' ')
    if (args[0] !== keyspaces.keys || loaded.has(name)) return get(...args)
    loaded.add(name)
    if (Loads.mayMiss) Loads.throwMiss(Promise.resolve())
    blocked.push(name)
    return get(...args)
  })
  return { blocked, loaded }
}

test('keys that are built from the arguments or the state are loaded first, and the method runs once', async (t) => {
  let runs = 0
  const keyOf = (index: number): string => `message:${String(index).padStart(4, '0')}`
  const Chat = defineActor({
    name: 'chat',
    state: () => ({ cursor: 100 }),
    methods: {
      fill(ctx) {
        for (let index = 0; index < 200; index++) ctx.keys.set(keyOf(index), index)
      },
      read(ctx, { user }: { user: string }, indexes: number[]) {
        runs++
        ctx.keys.get(`seen/${ctx.id}/${user}`)
        return [...indexes, ctx.state.cursor++].map((index) => ctx.keys.get<number>(keyOf(index)))
      },
    },
  })
  const actors = await new World(t).open([Chat])
  for (const id of 'ab') await actors.get(Chat, id).fill()
  const { blocked, loaded } = evictKeys(t, actors.store.owner)
  await actors.get(Chat, 'a').read({ user: 'ann' }, [7])
  assert.equal(blocked.splice(0).length, 3)
  assert.deepEqual(await actors.get(Chat, 'a').read({ user: 'bob' }, [0, 12, 150]), [0, 12, 150, 101])
  assert.deepEqual(await actors.get(Chat, 'b').read({ user: 'e' }, [10]), [10, 100])
  assert.deepEqual([blocked, loaded.size, runs], [[], 11, 3])
})

test('the keys that a method reads are loaded before it runs in another actor, or on request', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type])
  const fill = script((ctx) => Array.from({ length: 50 }, (_, key) => ctx.keys.set(`${key}`, key)).length)
  for (const id of 'abc') await actors.get(type, id).other(fill)
  const { blocked, loaded } = evictKeys(t, actors.store.owner)
  for (const id of 'ab') await actors.get(type, id).run(script((ctx) => ctx.keys.get('7')))
  await actors.get(type, 'c').other(script((ctx) => ctx.keys.load(['9']).then(() => ctx.keys.get('9'))))
  assert.deepEqual([blocked, loaded.size], [['s a 7'], 3])
})

test('an actor that onActivate creates for a refused caller is removed again', async (t) => {
  const { type, script } = scripted({
    authenticate: ({ credentials }: { credentials: string }) => credentials,
    authorize: ({ caller }: { caller: string }) => caller === 'ann',
    onActivate: (ctx: ActorContext<State>) => ctx.remind('run', { every: day }),
  })
  const world = new World(t)
  const actors = await world.open([type], { idleTimeout: 100 })
  const callAs = (credentials: string, id: string) =>
    outcomeOf(actors.get(type, id, { credentials }).run(script(() => 1)))
  await callAs('ann', 'own')
  await world.pass(500)
  assert.deepEqual([await callAs('eve', 'own'), await callAs('eve', 'new')], ['actors.forbidden', 'actors.forbidden'])
  assert.deepEqual(
    [(await actors.list(type)).actors.map(({ id }) => id), actors.store.owner.count(keyspaces.timers)],
    [['own'], 1],
  )
})

test('a nested call that is refused does not delete the new actor that made it', async (t) => {
  const Strict = defineActor({ name: 'strict', state: () => 0, inputs: { run: [] }, methods: { run: () => 1 } })
  const { type, script } = scripted({ reentrant: true, authorize: () => true, onActivate: () => {} })
  const world = new World(t)
  const actors = await world.open([type, Strict])
  const { opened, open } = gate()
  const delegate = script(async (ctx) => {
    await ctx.wait(opened)
    await ctx.call(Strict, 'b').run(...([1] as never as []))
  })
  const failing = outcomeOf(actors.get(type, 'a').run(delegate))
  await actors.get(type, 'a').other(script((ctx) => ++ctx.state.n))
  open()
  assert.deepEqual([await failing, (await actors.inspect(type, 'a')).state], ['actors.invalid', { n: 1 }])
})

test('a subscriber whose position the store never reached is told at once', async (t) => {
  const { type, script } = scripted({ eventsMax: 3 })
  const { actors } = await new World(t).host([type])
  await actors.get(type, 'a').other(script((ctx) => ctx.emit('n')))
  const [{ id }] = await take(actors.subscribe(type, 'a', { from: 'start' }), 1)
  const follow = (name: string, ahead: number) =>
    take(actors.subscribe(type, name, { from: String(Number(id) + ahead) }), 1)
  await assert.rejects(follow('a', 1), { code: 'actors.events_expired' })
  await assert.rejects(follow('without events', 100_000), { code: 'actors.events_expired' })
})

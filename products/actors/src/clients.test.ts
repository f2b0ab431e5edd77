/**
 * What clients see of an actor: admission, connections, streamed output, cancellation, and the cost of many
 * subscribers.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ActorSubscription, defineActor } from './api/index.ts'
import { EventPolls } from './runtime/events.ts'
import { Counter, gate, outcomeOf, take, World } from './world-suite.ts'

const Room = defineActor({
  name: 'room',
  state: () => ({ log: [] as string[] }),
  internal: ['sweep'],
  authenticate({ credentials }) {
    if (!credentials?.startsWith('user ')) throw new Error('log in first')
    return credentials.slice(5)
  },
  onConnect(ctx) {
    if (ctx.caller === 'banned') throw new Error('no entry')
    ctx.state.log.push(`+${ctx.caller} ${ctx.connections().map(({ caller }) => caller)}`)
    ctx.emit('welcome', ctx.caller, { to: ctx.connection })
  },
  onDisconnect(ctx) {
    ctx.state.log.push(`-${ctx.caller} ${ctx.connections().map(({ caller }) => caller)}`)
    if (ctx.caller === 'faulty') throw new Error('a slip')
  },
  methods: {
    who: (ctx) => [ctx.caller ?? null, ctx.connections().find(({ id }) => id === ctx.connection)?.caller ?? null],
    say(ctx, text: string, to?: string) {
      const receiver = ctx.connections().find(({ caller }) => caller === to)
      ctx.emit('said', text, receiver && { to: receiver.id })
    },
    sweep: (ctx) => ctx.caller ?? 'nobody',
  },
})
const as = (name: string) => ({ credentials: `user ${name}` })
const dataOf = async (events: ActorSubscription, count: number) => (await take(events, count)).map(({ data }) => data)
const logOf = async ({ actors }: World) => (await actors.query(Room, { ids: ['a'] })).actors[0].value.log

test('authenticate guards calls, subscriptions and connections, and names the caller', async (t) => {
  const actors = await new World(t).open([Room])
  assert.deepEqual(await actors.get<typeof Room>('room', 'a', as('ann')).who(), ['ann', null])
  const refusal = { code: 'actors.unauthenticated', message: 'room/a refused the caller: log in first' }
  await assert.rejects(actors.get(Room, 'a').who(), refusal)
  await assert.rejects(actors.subscribe(Room, 'a').ready, refusal)
  await assert.rejects(actors.connect(Room, 'a', { credentials: () => 'forged' }).ready, refusal)
  assert.equal(await outcomeOf(actors.get(Room, 'a', { credentials: 7 as never }).who()), 'actors.bad_argument')
  const keyed = (name: string) => actors.get(Room, 'a', { ...as(name), idempotencyKey: 'k' }).who()
  assert.deepEqual([await keyed('ann'), await outcomeOf(keyed('bob'))], [['ann', null], 'actors.idempotency_mismatch'])
})

test('an authenticate that never answers fails at the deadline', async (t) => {
  const Stuck = defineActor({ ...Counter, timeout: 500, authenticate: () => new Promise<unknown>(() => {}) })
  const world = new World(t)
  const outcome = outcomeOf((await world.open([Stuck])).get(Stuck, 'a').add(1))
  await world.pass(500)
  assert.equal(await outcome, 'actors.deadline_exceeded')
})

test('internal methods and types are open to actors only, whose calls have no caller', async (t) => {
  const Hidden = defineActor({ ...Counter, name: 'hidden', internal: true })
  const Front = defineActor({
    name: 'front',
    state: () => 0,
    methods: { both: async (ctx) => [await ctx.call(Room, 'a').sweep(), await ctx.call(Hidden, 'a').add(2)] },
  })
  const actors = await new World(t).open([Room, Hidden, Front])
  const attempts = [
    actors.get(Room, 'a', as('ann')).sweep(),
    actors.get(Hidden, 'a').add(1),
    actors.subscribe(Hidden, 'a').ready,
    actors.connect(Hidden, 'a').ready,
  ]
  assert.deepEqual(await Promise.all(attempts.map(outcomeOf)), Array(4).fill('actors.internal'))
  assert.deepEqual(await actors.get(Front, 'a', as('ann')).both(), ['nobody', 2])
})

test('a reference by name can be awaited and printed without a call', async (t) => {
  const actors = await new World(t).open([Counter])
  const counter = await Promise.resolve(actors.get<typeof Counter>('counter', 'a'))
  assert.equal(`${counter} ${JSON.stringify(counter)}`, '[object Object] {}')
  assert.equal(await counter.add(2), 2)
})

test('connections outlast deactivation, cost no writes while idle, and receive what is sent to them alone', async (t) => {
  const world = new World(t)
  const actors = await world.open([Room], { idleTimeout: 1000 })
  const watcher = actors.subscribe(Room, 'a', as('eve'))
  const ann = actors.connect(Room, 'a', as('ann'))
  await Promise.all([watcher.ready, ann.ready])
  await world.pass(1)
  const bob = actors.connect(Room, 'a', as('bob'))
  await bob.ready
  await assert.rejects(actors.connect(Room, 'a', as('banned')).ready, /no entry/)
  const revision = actors.store.publishedRevision
  await world.pass(40_000)
  assert.equal((await actors.inspect(Room, 'a')).lease, undefined)
  assert.equal(actors.store.publishedRevision, revision)
  assert.deepEqual(await ann.actor.who(), ['ann', 'ann'])
  await ann.actor.say('secret', 'bob')
  await ann.actor.say('hello')
  assert.deepEqual(await dataOf(watcher, 1), ['hello'])
  assert.deepEqual(await dataOf(ann, 2), ['ann', 'hello'])
  await world.pass(4000)
  assert.deepEqual(await ann.actor.who(), ['ann', null])
  assert.deepEqual(await dataOf(bob, 3), ['bob', 'secret', 'hello'])
  await world.pass(4000)
  assert.deepEqual(await logOf(world), ['+ann ann', '+bob ann,bob', '-ann bob', '-bob '])
})

test('connections lost in a restart end once, even if onDisconnect fails', async (t) => {
  const world = new World(t)
  const actors = await world.open([Room])
  await actors.connect(Room, 'a', as('faulty')).ready
  await world.pass(1)
  await actors.connect(Room, 'a', as('ann')).ready
  await world.downtime(60_000, [Room])
  await world.pass(16_000)
  await world.downtime(1, [Room])
  await world.pass(16_000)
  assert.deepEqual(
    (await logOf(world)).map((line) => line.split(' ')[0]),
    ['+faulty', '+ann', '-ann'],
  )
  assert.deepEqual(
    world.errors.map(({ message }) => message),
    ['onDisconnect of room/a failed: a slip'],
  )
})

function writerWith(pause: Promise<void>) {
  return defineActor({
    name: 'writer',
    state: () => ({ done: 0 }),
    methods: {
      begin: (ctx) => ctx.emit('begun'),
      async write(ctx, fails = false) {
        ctx.stream('one')
        await pause
        ctx.stream('two')
        if (fails) throw new Error('the model is down')
        ctx.emit('written')
        return ++ctx.state.done
      },
    },
  })
}

test('output reaches the caller and subscribers while the method runs, and a retry reads it from the start', async (t) => {
  const [pause, streamed] = [gate(), gate()]
  const Writer = writerWith(pause.opened)
  const actors = await new World(t).open([Writer])
  const seen: Record<string, unknown[]> = { first: [], retry: [], subscriber: [] }
  const options = (who: string) => ({
    idempotencyKey: 'k',
    onOutput(data: unknown, { index }: { index: number }) {
      seen[who].push(`${index} ${data}`)
      streamed.open()
    },
  })
  const events = actors.subscribe(Writer, 'a', { onOutput: options('subscriber').onOutput })
  const plain = actors.subscribe(Writer, 'a')
  await Promise.all([events.ready, plain.ready])
  await actors.get(Writer, 'a').begin()
  const first = actors.get(Writer, 'a', options('first')).write()
  await streamed.opened
  assert.deepEqual(seen.first, ['0 one'])
  const retry = actors.get(Writer, 'a', options('retry')).write()
  pause.open()
  assert.deepEqual([await first, await retry], [1, 1])
  for await (const { name } of events) if (seen.subscriber.push(name) > 1) break
  const output = ['0 one', '1 two']
  assert.deepEqual(seen, { first: output, retry: output, subscriber: ['begun', ...output, 'written'] })
  assert.equal((await take(plain, 2))[1].name, 'written')
  await assert.rejects(actors.get(Writer, 'b', options('first')).write(true), /the model is down/)
  assert.deepEqual(seen.first, [...output, ...output])
})

test('a refused user gets none of the output of a call whose idempotency key it knows', async (t) => {
  const Writer = defineActor({
    ...writerWith(Promise.resolve()),
    authenticate: ({ user }) => user === 'ann',
  })
  const { actors } = await new World(t).host([Writer])
  const seen: string[] = []
  const write = (user: string) => {
    const options = { user, idempotencyKey: 'k', onOutput: (data: unknown) => void seen.push(`${user} ${data}`) }
    return outcomeOf(actors.call(Writer, 'a', 'write', [], options))
  }
  assert.deepEqual([await write('ann'), await write('bob')], [1, 'actors.unauthenticated'])
  assert.deepEqual(seen, ['ann one', 'ann two'])
})

test('a signal cancels a running call and discards its changes', async (t) => {
  const pause = gate()
  const Writer = writerWith(pause.opened)
  const world = new World(t)
  const actors = await world.open([Writer])
  const stop = new AbortController()
  const reason = new Error('stop')
  const writer = actors.get(Writer, 'a', { signal: stop.signal, onOutput: () => stop.abort(reason) })
  await assert.rejects(writer.write(), reason)
  await assert.rejects(writer.begin(), reason)
  pause.open()
  assert.equal(await actors.get(Writer, 'a').write(), 1)
})

test('an event for 500 subscribers is read once, and each gets its own copy', async (t) => {
  const List = defineActor({ name: 'list', state: () => 0, methods: { send: (ctx) => ctx.emit('sent', [1]) } })
  const world = new World(t)
  const actors = await world.open([List])
  const subscriptions = Array.from({ length: 500 }, () => actors.subscribe(List, 'a'))
  await Promise.all(subscriptions.map(({ ready }) => ready))
  const poll = t.mock.method(EventPolls.prototype, 'poll')
  const received = Promise.all(subscriptions.map((events) => dataOf(events, 1)))
  await world.pass(1)
  await actors.get(List, 'a').send()
  assert.deepEqual(await received, Array(500).fill([[1]]))
  assert.equal(new Set((await received).flat()).size, 500)
  assert.equal(poll.mock.callCount(), 1)
})

test('the last events of a deleted actor reach its subscribers, but no new one', async (t) => {
  const Cart = defineActor({
    name: 'cart',
    state: () => 0,
    methods: {
      add: (ctx, item: string) => ctx.emit('added', item),
      checkOut(ctx) {
        ctx.emit('checkedOut', 'paid')
        ctx.delete()
      },
    },
  })
  const actors = await new World(t).open([Cart])
  const live = actors.subscribe(Cart, 'a')
  await live.ready
  await actors.get(Cart, 'a').add('tea')
  await actors.get(Cart, 'a').checkOut()
  const late = actors.subscribe(Cart, 'a', { from: 'start' })
  await late.ready
  await actors.get(Cart, 'a').add('jam')
  assert.deepEqual(await dataOf(live, 3), ['tea', 'paid', 'jam'])
  assert.deepEqual(await dataOf(late, 1), ['jam'])
  assert.deepEqual(await dataOf(actors.subscribe(Cart, 'a', { from: 'start' }), 1), ['jam'])
})

test('a superjson state and its keys survive a restart, and are shown as JSON', async (t) => {
  const Visits = defineActor({
    name: 'visits',
    codec: 'superjson',
    state: () => ({ last: new Map<string, Date>() }),
    methods: {
      visit(ctx, name: string) {
        const count = (ctx.keys.get<bigint>(name) ?? 0n) + 1n
        const before = ctx.state.last.get(name)?.getUTCFullYear() ?? 0
        ctx.keys.set(name, count)
        ctx.state.last.set(name, new Date(0))
        return `${count} ${before}`
      },
    },
  })
  const world = new World(t)
  assert.equal(await (await world.open([Visits])).get(Visits, 'a').visit('ann'), '1 0')
  const actors = await world.open([Visits])
  assert.equal(await actors.get(Visits, 'a').visit('ann'), '2 1970')
  const shown = { last: [['ann', '1970-01-01T00:00:00.000Z']] }
  assert.deepEqual((await actors.inspect(Visits, 'a')).state, shown)
  assert.deepEqual((await actors.query(Visits)).actors, [{ id: 'a', value: shown }])
})

test('a crowd joins although its announcements outnumber the events that are kept', async (t) => {
  const Hall = defineActor({
    name: 'hall',
    state: () => ({ joins: 0 }),
    eventsMax: 100,
    async onConnect(ctx) {
      await new Promise(setImmediate)
      ctx.emit('joined', ++ctx.state.joins)
      ctx.emit('welcome', null, { to: ctx.connection })
    },
    methods: {},
  })
  const actors = await new World(t).open([Hall])
  const welcome = async () => {
    for await (const { name } of actors.connect(Hall, 'a')) if (name === 'welcome') return true
    return false
  }
  assert.deepEqual(await Promise.all(Array.from({ length: 200 }, welcome)), Array(200).fill(true))
})

/** Who may reach an actor and its events: `authorize`, refusals by `onConnect`, and `ctx.disconnect`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { type ActorSubscription, defineActor, PublicError, publicErrorOf } from './api/index.ts'
import { Counter, gate, outcomeOf, take, World } from './world-suite.ts'

const Room = defineActor({
  name: 'room',
  state: () => ({ members: ['ann', 'bob'], log: [] as string[] }),
  authenticate: ({ credentials = '' }) => credentials,
  authorize: ({ state, keys, caller }, { kind, method }) =>
    state.members.includes(caller) || method === 'log' || (kind === 'subscribe' && keys.get(caller) === 'guest'),
  onConnect: (ctx) => ctx.state.log.push(`+${ctx.caller}`),
  onDisconnect(ctx) {
    ctx.state.log.push(`-${ctx.caller}`)
    ctx.disconnect(ctx.connection)
  },
  methods: {
    say: (ctx, text: string) => ctx.emit('said', text),
    later: (ctx) => ctx.remind('say', { after: 1, args: ['reminded'] }),
    admit: (ctx, guest: string) => ctx.keys.set(guest, 'guest'),
    remove(ctx, name: string) {
      ctx.state.members = ctx.state.members.filter((member) => member !== name)
      ctx.emit('said', 'secret')
    },
    kick(ctx, name: string) {
      ctx.emit('said', 'goodbye')
      for (const { id, caller } of ctx.connections()) if (caller === name) ctx.disconnect(id, 'too loud')
      ctx.emit('said', 'secret')
    },
    online: (ctx) => ctx.connections().map(({ caller }) => caller),
    log: (ctx) => ctx.state.log.join(' '),
  },
})
const as = (credentials: string) => ({ credentials })

async function untilFailure(events: ActorSubscription): Promise<unknown[]> {
  const seen: unknown[] = []
  try {
    for await (const { data } of events) seen.push(data)
  } catch (error) {
    seen.push(Object(error).message)
  }
  return seen
}

test('authorize reads the state and keys, and guards calls, subscriptions and connections but not reminders', async (t) => {
  const world = new World(t)
  const actors = await world.open([Room])
  const attempts = () =>
    Promise.all(
      [
        actors.get(Room, 'a', as('eve')).say('hello'),
        actors.connect(Room, 'a', as('eve')).ready,
        actors.subscribe(Room, 'a', { ...as('eve'), from: 'start' }).ready,
      ].map(outcomeOf),
    )
  assert.deepEqual(await attempts(), Array(3).fill('actors.forbidden'))
  assert.equal(await actors.get(Room, 'a', as('eve')).log(), '')
  await actors.get(Room, 'a', as('ann')).admit('eve')
  assert.deepEqual(await attempts(), ['actors.forbidden', 'actors.forbidden', undefined])
  await actors.get(Room, 'a', as('ann')).later()
  await world.pass(100)
  assert.equal((await take(actors.subscribe(Room, 'a', { ...as('eve'), from: 'start' }), 1))[0].data, 'reminded')
})

test('a slip in authorize denies access', async (t) => {
  const world = new World(t)
  for (const [authorize, code] of [
    [() => undefined, 'actors.forbidden'],
    [() => assert.fail('a slip'), 'actors.forbidden'],
    [async () => true, 'actors.bad_definition'],
  ] as const) {
    const actors = await world.open([defineActor({ ...Counter, authorize: authorize as never })])
    const attempts = [actors.get(Counter, 'a').add(1), actors.subscribe(Counter, 'a').ready]
    assert.deepEqual(await Promise.all(attempts.map(outcomeOf)), [code, code])
  }
})

test('the open streams of a removed member receive nothing from the removal on', async (t) => {
  const actors = await new World(t).open([Room])
  const ann = actors.connect(Room, 'a', as('ann'))
  const ofBob = [actors.connect(Room, 'a', as('bob')), actors.subscribe(Room, 'a', as('bob'))]
  await Promise.all([ann, ...ofBob].map(({ ready }) => ready))
  await ann.actor.say('hello')
  for (const events of [ann, ...ofBob]) assert.equal((await events.next()).value.data, 'hello')
  const endings = Promise.all(ofBob.map(untilFailure))
  const next = ann.next()
  await ann.actor.remove('bob')
  assert.deepEqual(await endings, [
    ['room/a denied access: the caller may not connect to it'],
    ['room/a denied access: the caller may not subscribe to it'],
  ])
  assert.equal((await next).value.data, 'secret')
})

test('onConnect also admits subscribers, without changes and without waiting for a long call', async (t) => {
  const { opened, open } = gate()
  const Club = defineActor({
    name: 'club',
    state: () => ({ joins: 0 }),
    authenticate: ({ credentials = 'nobody' }) => credentials,
    onConnect(ctx) {
      if (ctx.caller !== 'ann' && !(ctx.caller === 'guest' && ctx.isSubscription)) throw new Error('no entry')
      ctx.emit('joined', ++ctx.state.joins)
    },
    methods: { wait: () => opened },
  })
  const actors = await new World(t).open([Club])
  const subscribing = () =>
    Promise.all(['eve', 'ann', 'guest'].map((name) => outcomeOf(actors.subscribe(Club, 'a', as(name)).ready)))
  assert.deepEqual(await subscribing(), ['actors.method_failed', undefined, undefined])
  assert.equal(await outcomeOf(actors.connect(Club, 'a', as('guest')).ready), 'actors.method_failed')
  const waiting = actors.get(Club, 'a').wait()
  assert.deepEqual(await subscribing(), ['actors.method_failed', undefined, undefined])
  open()
  await waiting
  assert.equal((await actors.inspect(Club, 'a')).exists, false)
})

test('disconnect ends one connection in order with the events, also across a leader change', async (t) => {
  const world = new World(t)
  const { actors, changeLeader } = await world.host([Room])
  const [ann, bob] = [actors.connect(Room, 'a', as('ann')), actors.connect(Room, 'a', as('bob'))]
  t.after(() => ann.close())
  await Promise.all([ann.ready, bob.ready])
  await ann.actor.kick('bob')
  assert.deepEqual(await ann.actor.online(), ['ann'])
  assert.deepEqual(await untilFailure(bob), ['goodbye', 'room/a ended the connection: too loud'])
  assert.deepEqual([(await ann.next()).value.data, (await ann.next()).value.data], ['goodbye', 'secret'])
  changeLeader()
  await world.pass(1000)
  assert.equal(await actors.get(Room, 'a', as('ann')).log(), '+ann +bob -bob')
})

test('with errors: public, callers see only a PublicError, with its data', async (t) => {
  const full = () => new PublicError('the room is full', { code: 'full', data: { max: 2 } })
  const Shy = defineActor({
    name: 'shy',
    errors: 'public',
    state: () => ({}),
    authenticate: ({ credentials = 'nobody' }) => (credentials === 'forged' ? assert.fail('secret') : credentials),
    authorize: ({ caller }) => caller !== 'eve' || assert.fail('secret'),
    onConnect: () => Promise.reject(full()),
    methods: {
      slip: () => assert.fail('secret'),
      url: () => ({ secret: new URL('http://127.0.0.1') }),
      join: () => Promise.reject(full()),
    },
  })
  const actors = await new World(t).open([Shy])
  const shy = actors.get(Shy, 'a', { idempotencyKey: 'k' })
  const refused = ['forged', 'eve'].map((name) => actors.subscribe(Shy, 'a', as(name)).ready)
  const attempts = [shy.slip(), shy.slip(), actors.get(Shy, 'a').url(), ...refused]
  const errors = await Promise.all(attempts.map((attempt) => attempt.catch((error) => error)))
  assert.deepEqual(
    errors.map(({ code }) => code.slice('actors.'.length)),
    ['method_failed', 'method_failed', 'method_failed', 'unauthenticated', 'forbidden'],
  )
  assert.doesNotMatch(inspect(errors), /secret/)
  assert.equal(publicErrorOf(errors[0]), undefined)
  const expected = { message: 'the room is full', code: 'full', data: { max: 2 } }
  assert.deepEqual(await actors.get(Shy, 'a').join().catch(publicErrorOf), expected)
  assert.deepEqual(await actors.connect(Shy, 'a').ready.catch(publicErrorOf), expected)
})

test('with errors: public, the failure of a nested call reveals nothing about the other actor', async (t) => {
  const validate = (value: unknown) => (value === 1 ? { value } : { issues: [{ message: `${value} is not 1` }] })
  const one = { '~standard': { version: 1, vendor: 'test', validate } } as const
  const Vault = defineActor({
    name: 'vault',
    state: () => ({}),
    inputs: { unlock: [one] },
    methods: { unlock: (_, _pin: unknown) => Promise.reject(new PublicError('closed today')) },
  })
  const Desk = defineActor({
    name: 'desk',
    errors: 'public',
    state: () => ({}),
    inputs: { check: [one] },
    methods: {
      check: (_, _value: unknown) => {},
      ask: (ctx, knowsPin: boolean) => ctx.call(Vault, 'secret').unlock(knowsPin ? 1 : 'secret'),
    },
  })
  const desk = (await new World(t).open([Desk, Vault])).get(Desk, 'a')
  await assert.rejects(desk.check(2), { code: 'actors.invalid', message: /2 is not 1/ })
  const errors = await Promise.all([false, true].map((knowsPin) => desk.ask(knowsPin).catch((error) => error)))
  assert.doesNotMatch(inspect(errors), /secret|vault|unlock/)
  assert.deepEqual(
    errors.map((error) => publicErrorOf(error)?.message),
    [undefined, 'closed today'],
  )
})

test('the events of a deleted actor do not reach those whom only its initial state admits', async (t) => {
  const Chat = defineActor({
    name: 'chat',
    state: () => ({ owner: '' }),
    authenticate: ({ credentials = '' }) => credentials,
    authorize: ({ state, caller }) => state.owner === '' || state.owner === caller,
    methods: {
      say(ctx, text: string) {
        ctx.state.owner = ctx.caller!
        ctx.emit('said', text)
      },
      close(ctx) {
        ctx.emit('said', 'last secret')
        for (const { id } of ctx.connections()) ctx.disconnect(id, 'closed')
        ctx.delete()
      },
    },
  })
  const actors = await new World(t).open([Chat])
  const ann = actors.connect(Chat, 'a', as('ann'))
  await ann.ready
  for (const id of ['a', 'b']) await actors.get(Chat, id, as('ann')).say('secret')
  assert.equal((await ann.next()).value.data, 'secret')
  await ann.actor.close()
  await actors.delete(Chat, 'b')
  assert.deepEqual(await untilFailure(ann), ['chat/a ended the connection: closed'])
  for (const id of ['a', 'b']) {
    const events = actors.subscribe(Chat, id, { ...as('eve'), from: '0' })
    await actors.get(Chat, id, as('eve')).say('mine')
    assert.equal((await take(events, 1))[0].data, 'mine')
  }
})

test('onConnect does not run for a member who was removed while the connection waited', async (t) => {
  const world = new World(t)
  const { opened, open } = gate()
  const actors = await world.open([{ ...Room, methods: { ...Room.methods, wait: () => opened } }])
  const calls = [actors.call('room', 'a', 'wait', [], as('ann')), actors.get(Room, 'a', as('ann')).remove('bob')]
  const connecting = outcomeOf(actors.connect(Room, 'a', as('bob')).ready)
  await world.pass(10)
  assert.equal((await actors.inspect(Room, 'a')).mailbox, 2)
  open()
  await Promise.all(calls)
  assert.deepEqual([await connecting, await actors.get(Room, 'a', as('ann')).log()], ['actors.forbidden', ''])
})

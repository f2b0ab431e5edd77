/** The life cycle of embedded actors: mailboxes, hooks, deadlines, reentrancy, deadlocks and idempotency. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { injectMisses } from '@orbitkv/engine/suite'
import * as v from 'valibot'
import { type ActorContext, defineActor } from './api/index.ts'
import { Counter, gate, outcomeOf, type Script, type State, scripted, World } from './world-suite.ts'

test('calls run one at a time in order, and their state survives reopening', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actor = (await world.open([type])).get(type, 'a')
  const slowIncrement = script(async (ctx) => {
    const { n } = ctx.state
    await new Promise(setImmediate)
    ctx.state.n = n + 1
    return n
  })
  const order = Array.from({ length: 50 }, (_, index) => index)
  assert.deepEqual(await Promise.all(order.map(() => actor.run(slowIncrement))), order)
  assert.deepEqual((await (await world.open([type])).inspect(type, 'a')).state, { n: 50 })
})

test('a call that fails in any way changes nothing', async (t) => {
  const { type, script } = scripted({ schema: v.object({ n: v.pipe(v.number(), v.minValue(0)) }) })
  const world = new World(t)
  const actors = await world.open([type, Counter])
  const actor = actors.get(type, 'a')
  await actor.run(script((ctx) => ctx.state.n++))
  const circular: unknown[] = []
  circular.push(circular)
  const thrower = (thrown: unknown) => () => {
    throw thrown
  }
  const unstorable = [1n, Number.NaN, new Date(0), new Map(), Buffer.alloc(1), () => {}, [undefined], circular]
  const failures: [string, Script][] = [
    ['method_failed', thrower(new Error('no'))],
    ['method_failed', thrower(Object.create(null))],
    ['method_failed', () => Promise.reject(undefined)],
    ...unstorable.map((value): [string, Script] => ['not_json', (ctx) => void Object.assign(ctx.state, { value })]),
    ['not_json', () => new WeakSet()],
    ['too_large', (ctx) => void Object.assign(ctx.state, { value: 'é'.repeat(500_000) })],
    ['too_large', (ctx) => Array.from({ length: 1000 }, () => ctx.emit('e'))],
    ['invalid', (ctx) => void Object.assign(ctx.state, { n: -1 })],
    ['bad_argument', (ctx) => ctx.keys.set('a\0b', 1)],
    ['bad_argument', (ctx) => ctx.remind('run', { cron: '61 * * * *' })],
    ['bad_argument', (ctx) => ctx.remind('run', { cron: '0 0 * * *', timeZone: 'Mars/Base' })],
    ['bad_argument', (ctx) => ctx.remind('run', { cron: '0 0 31 2 *' })],
    ['bad_argument', (ctx) => ctx.remind('run', { after: -1 })],
    ['bad_argument', (ctx) => ctx.remind('run', { after: 1, at: 1 })],
    ['unknown_method', (ctx) => ctx.remind('missing', { after: 1 })],
    ['unknown_type', (ctx) => ctx.send({ ...Counter, name: 'missing' }, 'a')],
  ]
  for (const [code, fail] of failures) {
    const changeThenFail = script((ctx) => {
      ctx.state.n++
      ctx.keys.set('k', 1)
      ctx.send(Counter, 'c').add(1)
      ctx.remind('other', { after: 1 })
      return fail(ctx)
    })
    assert.equal(await outcomeOf(actor.run(changeThenFail)), `actors.${code}`, String(fail))
  }
  await world.pass(100)
  assert.deepEqual(await actor.run(script((ctx) => ctx.state)), { n: 1 })
  const { keys, outbox, reminders } = await actors.inspect(type, 'a')
  assert.deepEqual([keys, outbox, reminders, await actors.get(Counter, 'c').read()], [0, 0, [], 0])
})

test('unknown names and bad arguments are refused, and create nothing', async (t) => {
  const Checked = defineActor({ ...Counter, inputs: { add: [v.optional(v.number(), 1)] } })
  const actors = await new World(t).open([Checked])
  for (const name of ['constructor', '__proto__', 'toString', 'then', 'onActivate', '']) {
    assert.equal(await outcomeOf(actors.call('counter', 'a', name)), 'actors.unknown_method')
    assert.equal(await outcomeOf(actors.query('counter', { view: name })), 'actors.unknown_method')
    assert.equal(await outcomeOf(actors.call(name, 'a', 'add')), 'actors.unknown_type')
  }
  for (const id of ['', 'a\0', '\ud800', 'é'.repeat(257), 5 as never]) {
    assert.equal(await outcomeOf(actors.get(Counter, id).add(1)), 'actors.bad_argument')
  }
  await assert.rejects(actors.call('counter', 'a', 'add', ['2']), { code: 'actors.invalid', message: /argument 1/ })
  assert.equal(await outcomeOf(actors.call('counter', 'a', 'add', [1, 2])), 'actors.invalid')
  assert.equal(await actors.get(Counter, 'a').read(), 0)
  assert.deepEqual((await actors.list(Counter)).actors, [])
  assert.equal(await actors.call('counter', 'a', 'add'), 1)
})

test('a wrong definition or setting is refused where it is written', async (t) => {
  const step = (state: never) => state
  const changes = [
    { name: 'a/b' },
    { state: {} },
    { methods: { ['th' + 'en']: step } },
    { methods: { add: 1 } },
    { metods: {} },
    { version: 4, migrations: { 2: step, 4: step } },
    { reentrant: ['missing'] },
    { inputs: { add: v.number() } },
    { timeout: 0 },
  ]
  for (const change of changes) {
    assert.throws(() => defineActor({ ...Counter, ...change } as never), { code: 'actors.bad_definition' })
  }
  await assert.rejects(new World(t).open([Counter, Counter]), { code: 'actors.bad_definition' })
  await assert.rejects(new World(t).open([Counter], { mailboxMax: 0 }), { code: 'config.invalid' })
})

test('synchronous calls that wait for the disk exceed every limit on waiting, and keep their order', async (t) => {
  const { type, script } = scripted({ concurrency: 1, timeout: 100 })
  const world = new World(t)
  const actors = await world.open([type], { mailboxMax: 2, activationsMax: 2 })
  const misses = injectMisses(actors.store, { seed: 1, share: 1, clock: world.clock, delayMsMax: 2000 })
  const increment = script((ctx) => ctx.state.n++)
  const order = Array.from({ length: 20 }, (_, index) => index)
  const ofOne = Promise.all(order.map(() => actors.get(type, 'a').run(increment)))
  const ofMany = Promise.all(Array.from({ length: 10_010 }, (_, id) => actors.get(type, `${id}`).run(increment)))
  await world.pass(300)
  assert.ok(misses.count > 0)
  misses.share = 0
  await world.pass(2000)
  assert.deepEqual(await ofOne, order)
  assert.deepEqual(new Set(await ofMany), new Set([0]))
})

test('a method that never resolves fills its own mailbox only, and is abandoned at its deadline', async (t) => {
  const { type, script } = scripted({ timeout: 1000 })
  const world = new World(t)
  const actors = await world.open([type], { mailboxMax: 2 })
  const actor = actors.get(type, 'a')
  let abandoned!: ActorContext<State>
  const hang = script((ctx) => {
    abandoned ??= ctx
    ctx.state.n = 99
    return new Promise(() => {})
  })
  const increment = script((ctx) => ++ctx.state.n)
  const first = outcomeOf(actor.run(hang))
  await world.pass(500)
  const waiting = [hang, increment].map((index) => outcomeOf(actor.run(index)))
  assert.equal(await outcomeOf(actor.run(increment)), 'actors.mailbox_full')
  assert.equal((await actors.inspect(type, 'a')).mailbox, 2)
  assert.equal(await actors.get(type, 'b').run(increment), 1)
  await world.pass(2000)
  const codes = ['actors.deadline_exceeded', 'actors.deadline_exceeded', 'actors.busy']
  assert.deepEqual(await Promise.all([first, ...waiting]), codes)
  assert.ok(abandoned.signal.aborted)
  assert.throws(() => abandoned.emit('late'), { code: 'actors.call_ended' })
  assert.equal(await actor.run(increment), 1)
})

test('actors are deactivated when idle, when least recently used, and at close', async (t) => {
  const log: string[] = []
  const Hooked = defineActor({
    name: 'hooked',
    state: () => ({ sleeps: 0 }),
    methods: { use: (ctx) => ctx.memory.greeting },
    async onActivate(ctx) {
      if (ctx.id === 'bad') throw new Error('cannot start')
      ctx.memory.greeting = `hello ${ctx.state.sleeps}`
      log.push(`+${ctx.id}`)
    },
    onDeactivate(ctx) {
      ctx.state.sleeps++
      log.push(`-${ctx.id}`)
    },
  })
  const world = new World(t)
  const actors = await world.open([Hooked], { activationsMax: 2, idleTimeout: 1000 })
  await assert.rejects(actors.get(Hooked, 'bad').use(), /onActivate of hooked\/bad failed: cannot start/)
  for (const id of ['a', 'b', 'a', 'c']) await actors.get(Hooked, id).use()
  assert.deepEqual(log.splice(0), ['+a', '+b', '-b', '+c'])
  const now = world.clock.now()
  const lease = { node: 'local', shard: 0, epoch: 0, grantedAt: now, expiresAt: now + 1000 }
  assert.deepEqual((await actors.inspect(Hooked, 'a')).lease, lease)
  await world.pass(600)
  await actors.get(Hooked, 'a').use()
  await world.pass(600)
  assert.deepEqual(log.splice(0), ['-c'])
  assert.equal((await actors.inspect(Hooked, 'c')).lease, undefined)
  assert.equal(await (await world.open([Hooked])).get(Hooked, 'a').use(), 'hello 1')
})

test('busy actors are never evicted, and close waits for them and their nested calls', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type, Counter], { activationsMax: 2 })
  const { opened, open } = gate()
  const first = actors.get(type, 'a').run(script(() => opened))
  const second = actors.get(type, 'b').run(script((ctx) => first.then(() => ctx.call(Counter, 'c').add(2))))
  assert.equal(await outcomeOf(actors.get(Counter, 'c').add(1)), 'actors.overloaded')
  const closed = actors.close()
  assert.equal(await outcomeOf(actors.get(Counter, 'c').add(1)), 'actors.closed')
  open()
  assert.equal(await second, 2)
  await closed
})

test('a deadlock names its cycle, within one chain of calls and between two', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type])
  const leaf = script(() => 'reached')
  const calling = (id: string, next: number) => script((ctx) => ctx.call(type, id).run(next))
  await assert.rejects(actors.get(type, 'a').run(calling('b', calling('c', calling('b', leaf)))), {
    code: 'actors.deadlock',
    message: /s\/b -> s\/c -> s\/b/,
  })
  const crossing = [actors.get(type, 'y').run(calling('z', leaf)), actors.get(type, 'z').run(calling('x', leaf))]
  const ring = [...crossing, actors.get(type, 'x').run(calling('y', leaf))].map((call) => call.catch((e) => e.message))
  await world.pass(1500)
  const [y, z, x] = await Promise.all(ring)
  assert.match(String(z), /deadlock: s\/x -> s\/y -> s\/z -> s\/x/)
  assert.deepEqual([x, y], ['reached', 'reached'])
})

test('a reentrant method can be called back, sees what ran meanwhile, and stays atomic', async (t) => {
  const { type, script } = scripted({ reentrant: ['run'] })
  const actors = await new World(t).open([type])
  const actor = actors.get(type, 'a')
  const increment = script((ctx) => ++ctx.state.n)
  const callBack = script((ctx) => ctx.call(type, 'a').other(increment))
  const viaOthers = script(async (ctx) => {
    const { state } = ctx
    await Promise.all(['b', 'c'].map((id) => ctx.call(type, id).other(callBack)))
    state.n += 10
    return state.n
  })
  assert.equal(await actor.run(viaOthers), 12)

  const { opened, open } = gate()
  const afterWait = script((ctx) => ctx.wait(opened).then(() => ++ctx.state.n))
  const beforeWait = script((ctx) => ctx.wait(opened).then(Object.bind(null, ++ctx.state.n)))
  const unawaited = script((ctx) => void ctx.wait(opened))
  const calls = [afterWait, beforeWait, afterWait, unawaited].map((index) => outcomeOf(actor.run(index)))
  const twice = [1, 2].map(() => actors.get(type, 'a', { idempotencyKey: 'k' }).run(afterWait))
  assert.equal(await actor.other(increment), 13)
  open()
  assert.deepEqual(await Promise.all([...calls, ...twice]), [14, 'actors.conflict', 15, undefined, 16, 16])
  assert.equal(await actor.other(increment), 17)
})

test('a repeated idempotency key gets the recorded reply or error, also after reopening', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  let actors = await world.open([type, Counter])
  const keyed = (idempotencyKey: string) => actors.get(type, 'a', { idempotencyKey })
  const increment = script((ctx) => ++ctx.state.n)
  let runs = 0
  const failOnce = script(() => assert.ok(runs++ > 0, 'first run'))
  assert.deepEqual(await Promise.all([keyed('k').run(increment), keyed('k').run(increment)]), [1, 1])
  await assert.rejects(keyed('f').run(failOnce), /first run/)
  actors = await world.open([type, Counter])
  assert.equal(await keyed('k').run(increment), 1)
  await assert.rejects(keyed('f').run(failOnce), { code: 'actors.method_failed', message: /first run/ })
  assert.equal(await outcomeOf(keyed('k').other(increment)), 'actors.idempotency_mismatch')
  actors = await world.downtime(11 * 60_000, [type])
  assert.equal(await keyed('k').run(increment), 2)
})

test('a reminder that is set again for the same time makes new nested calls', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type, Counter])
  const again: number = script(async (ctx) => {
    if ((await ctx.call(Counter, 'c').add(1)) < 3 && ++ctx.state.n < 9) ctx.remind('run', { at: 0, args: [again] })
  })
  await actors.get(type, 'a').run(again)
  await world.pass(100)
  assert.equal(await actors.get(Counter, 'c').read(), 3)
})

test('a message that is tried again does not repeat its nested calls', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type, Counter])
  let runs = 0
  const flaky = script(async (ctx) => {
    ctx.state.value = [await ctx.call(Counter, 'c').add(1), await ctx.call(Counter, 'c').add(1)]
    assert.ok(++runs === 3)
  })
  await actors.get(type, 'a').run(script((ctx) => ctx.send(type, 'b').run(flaky)))
  await world.pass(1000)
  assert.deepEqual((await actors.inspect(type, 'b')).state, { n: 0, value: [1, 2] })
  assert.equal(await actors.get(Counter, 'c').read(), 2)
})

test('reentrant calls that wait are limited like the mailbox', async (t) => {
  const { type, script } = scripted({ reentrant: ['run'], timeout: 1000 })
  const world = new World(t)
  const actor = (await world.open([type], { mailboxMax: 2 })).get(type, 'a')
  const wait = script((ctx) => ctx.wait(new Promise<number>(() => {})))
  const outcomes = []
  for (let i = 0; i < 4; i++) {
    outcomes.push(outcomeOf(actor.run(wait)))
    await world.pass(10)
  }
  await world.pass(2000)
  assert.deepEqual(await Promise.all(outcomes), [...Array(3).fill('actors.deadline_exceeded'), 'actors.mailbox_full'])
})

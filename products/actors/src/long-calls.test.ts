/** Long-running calls: retries that share their result, cancellation, the concurrency limit, and what they store. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Router } from '@orbitkv/routing'
import { type ActorCallOptions, type ActorContext, defineActor } from './api/index.ts'
import { callActor, sendCall } from './runtime/environment.ts'
import { Counter, gate, outcomeOf, type State, scripted, World } from './world-suite.ts'

function send(router: Router, id: string, script: number, key: string, isAutomatic = false) {
  const idempotency = { key, retainMs: 60_000, isAutomatic }
  return outcomeOf(
    sendCall(router, { kind: 'call', type: 's', id, method: 'run', args: `[${script}]`, idempotency }, {}),
  )
}

test('a retry and a redelivery join the attempt in progress', async (t) => {
  const { type, script } = scripted({ reentrant: true, timeout: 60_000 })
  const world = new World(t)
  const { actors, router } = await world.host([type])
  const { opened, open } = gate()
  const runs: string[] = []
  const slow = script(async (ctx) => {
    runs.push(ctx.id)
    await ctx.wait(opened)
    return ++ctx.state.n
  })
  await actors.get(type, 'boss').run(script((ctx) => ctx.send(type, 'message').run(slow)))
  // The sender times a delivery out after ten seconds, and repeats it.
  await world.pass(25_000)
  const copies = [send(router, 'call', slow, 'k', true), send(router, 'call', slow, 'k')]
  await world.pass(100)
  open()
  await world.pass(1000)
  assert.deepEqual(
    [await Promise.all(copies), runs],
    [
      ['1', '1'],
      ['message', 'call'],
    ],
  )
  assert.deepEqual((await actors.inspect(type, 'message')).state, { n: 1 })
})

test('a call that changes nothing stores its reply only if a copy of it may exist', async (t) => {
  const { type, script } = scripted()
  const { actors, router } = await new World(t).host([type])
  const deposit = script((ctx) => ++ctx.state.n)
  const withdraw = script((ctx) => ctx.state.n > 0 && --ctx.state.n >= 0)
  const { owner } = actors.store
  const before = owner.revision
  assert.equal(await send(router, 'a', withdraw, 'read', true), 'false')
  assert.equal(owner.revision, before)
  // The retry overtakes the original request, which must not take effect after the caller has been told "false".
  assert.equal(await send(router, 'a', withdraw, 'late'), 'false')
  assert.deepEqual([await send(router, 'a', deposit, 'd', true), await send(router, 'a', deposit, 'd')], ['1', '1'])
  assert.equal(await send(router, 'a', withdraw, 'late', true), 'false')
})

test('a repeated call gets the first reply of a nested read, so the write that depends on it happens once', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, router, changeLeader } = await world.host([type, Counter])
  const [written, finish] = [gate(), gate()]
  const double = script(async (ctx) => {
    const counter = ctx.call(Counter, 'c')
    await counter.add(await counter.read())
    written.open()
    await finish.opened
  })
  await actors.get(Counter, 'c').add(1)
  const first = send(router, 'a', double, 'k', true)
  await written.opened
  changeLeader()
  finish.open()
  const retry = send(router, 'a', double, 'k')
  await world.pass(1000)
  await Promise.all([first, retry])
  assert.equal(await actors.get(Counter, 'c').read(), 2)
})

test('a cancelled call changes nothing, whether it runs or waits, and its copies fail too', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, router } = await world.host([type])
  const contexts: ActorContext<State>[] = []
  const hang = script((ctx) => new Promise(() => contexts.push(ctx) && ctx.state.n++))
  const cancel = (key: string) =>
    callActor(router, { kind: 'cancel', type: 's', id: 'a', idempotency: { key, retainMs: 60_000 } }, {})
  const calls = [send(router, 'a', hang, 'running'), send(router, 'a', hang, 'waiting')]
  await world.pass(100)
  assert.deepEqual([await cancel('waiting'), await cancel('running'), await cancel('running')], [true, true, false])
  assert.deepEqual(await Promise.all([...calls, send(router, 'a', hang, 'running')]), Array(3).fill('actors.cancelled'))
  assert.deepEqual(
    contexts.map(({ signal }) => signal.reason.code),
    ['actors.cancelled'],
  )
  assert.equal(await actors.get(type, 'a').run(script((ctx) => ctx.state.n)), 0)
})

test('a type runs at most its concurrency, callers before reminders, and nested calls cannot deadlock on it', async (t) => {
  const { type, script } = scripted({ concurrency: 2, timeout: 1000 })
  const world = new World(t)
  const actors = await world.open([type, Counter])
  const started: string[] = []
  let [running, runningMax] = [0, 0]
  const work = script(async (ctx) => {
    started.push(ctx.id[0])
    runningMax = Math.max(runningMax, ++running)
    await world.clock.sleep(400)
    running--
  })
  const plan = script((ctx) => ctx.remind('run', { after: 10, args: [work] }))
  for (let index = 0; index < 10; index++) await actors.get(type, `r${index}`).run(plan)
  await world.pass(100)
  const calls = Array.from({ length: 5 }, (_, index) => outcomeOf(actors.get(type, `c${index}`).run(work)))
  assert.equal(await actors.get(Counter, 'free').add(1), 1)
  await world.pass(4000)
  assert.deepEqual(await Promise.all(calls), [...Array(4).fill(undefined), 'actors.busy'])
  assert.deepEqual([started.join(''), runningMax], ['rrccccrrrrrrrr', 2])

  const leaf = script(() => 1)
  const fan = script((ctx) => Promise.all(['x', 'y', 'z'].map((id) => ctx.call(type, ctx.id + id).run(leaf))))
  const fans = await Promise.all(['f', 'g', 'h'].map((id) => actors.get(type, id).run(fan)))
  assert.deepEqual(fans, Array(3).fill([1, 1, 1]))
})

test('a backlog of reminders of one type delays neither the reminders nor the messages of another', async (t) => {
  const { opened, open } = gate()
  let polls = 0
  const Order = defineActor({
    name: 'order',
    state: () => ({}),
    methods: { start: (ctx, at: number) => ctx.remind('poll', { at }), poll: () => opened.then(() => ++polls) },
  })
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([Order, type])
  const at = world.clock.now() + 10
  await Promise.all(Array.from({ length: 10_300 }, (_, id) => actors.get(Order, String(id)).start(at)))
  await world.pass(100)
  const count = script((ctx) => ctx.state.n++)
  await actors.get(type, 'a').run(
    script((ctx) => {
      ctx.send(type, 'a').run(count)
      ctx.remind('run', { after: 10, args: [count] })
    }),
  )
  await world.pass(1000)
  assert.deepEqual([(await actors.inspect(type, 'a')).state, polls], [{ n: 2 }, 0])
  open()
  await world.pass(100)
  assert.equal(polls, 10_300)
})

test('close finishes even if hooks keep activating each other or new actors', async (t) => {
  const left: string[] = []
  const Peer = defineActor({
    name: 'peer',
    state: () => ({}),
    methods: { touch: () => {} },
    async onDeactivate(ctx): Promise<void> {
      left.push(ctx.id)
      await ctx.call(Peer, { a: 'b', b: 'a' }[ctx.id] ?? String(Number(ctx.id) + 1)).touch()
    },
  })
  const world = new World(t)
  await (await world.open([Peer])).get(Peer, 'a').touch()
  await (await world.open([Peer])).get(Peer, '0').touch()
  assert.deepEqual(left.splice(0), ['a', 'b'])
  await world.actors.close()
  assert.equal(left.length, 1001)
})

test('a call waits for its predecessor, and is refused if that never comes or leaves the mailbox without running', async (t) => {
  const { type, script } = scripted({ timeout: 1000 })
  const world = new World(t)
  const actors = await world.open([type])
  const count = script((ctx) => ++ctx.state.n)
  const call = (index: number, idempotencyKey: string, after?: string) =>
    outcomeOf(actors.call(type, 'a', 'run', [index], { idempotencyKey, after } as ActorCallOptions))
  assert.deepEqual(await Promise.all([call(count, 'b', 'a'), call(count, 'a')]), [2, 1])
  const orphan = call(count, 'd', 'c')
  await world.pass(600)
  assert.equal(await orphan, 'actors.out_of_order')

  const slow = script(() => world.clock.sleep(700))
  const calls = [call(slow, 'e'), call(slow, 'f'), call(count, 'g')]
  await world.pass(800)
  calls.push(call(count, 'h', 'g'))
  await world.pass(1000)
  assert.deepEqual(await Promise.all(calls), [undefined, undefined, 'actors.busy', 'actors.out_of_order'])
})

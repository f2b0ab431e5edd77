/** The edges of exclusive and shared methods. generated-rivals.test.ts compares their ordinary use with plain functions. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { compareEveryMiss, smallSegments } from '@orbitkv/engine/suite'
import { defineActor, TerminalError } from './api/index.ts'
import { openLists as open, waitForGo } from './lists-suite.ts'
import { hang, job } from './run-suite.ts'
import { gate, outcomeOf, type Script } from './world-suite.ts'

const noLists = { exclusive: undefined, shared: undefined }

test('a definition with wrong lists is refused', () => {
  const base = { name: 's', state: () => ({}), methods: { a() {}, async b() {} } }
  for (const [lists, message] of [
    [{ exclusive: true }, /must be a list/],
    [{ shared: ['c'] }, /c, which is not a method/],
    [{ exclusive: ['onRequest'] }, /onRequest, which is not a method/],
    [{ shared: ['onRequest'], onRequest() {} }, /onRequest, which is not a method/],
    [{ shared: ['b'] }, /b, which is not synchronous/],
    [{ shared: ['a'], exclusive: ['a'] }, /also exclusive/],
  ] as const) {
    assert.throws(() => defineActor({ ...base, ...Object(lists) }), { code: 'actors.bad_definition', message })
  }
})

test('waiting calls have their limit, timeout and idempotency, and other methods pass them', async (t) => {
  const { world, call, start, go, note, log, script } = await open(t, { timeout: 500 }, { mailboxMax: 2 })
  await start(waitForGo)
  const late = [1, 2, 3].map((n) => call('hold', note(n)))
  assert.deepEqual([await call('plain', () => 1), await call('peek', () => 2)], [1, 2])
  const { mailbox, details } = await world.actors.inspect('s', 'a')
  assert.deepEqual([mailbox, details?.heldBy], [2, { method: 'hold', run: 'job' }])
  await world.pass(600)
  assert.deepEqual(await Promise.all(late), ['actors.busy', 'actors.busy', 'actors.mailbox_full'])
  const args = [script(note('once'))]
  const repeat = () => world.actors.call('s', 'a', 'hold', args, { idempotencyKey: 'k' })
  await Promise.all([repeat(), repeat(), repeat(), go()])
  await start(waitForGo)
  await repeat()
  assert.deepEqual(log, ['once'])
})

test('messages, reminders and runs keep their order and their attempts beyond the timeout', async (t) => {
  const { world, type, call, start, go, note, log, script } = await open(t, { timeout: 200, attempts: 1 })
  await start(waitForGo)
  for (const n of [0, 3]) {
    await call('plain', (ctx) => ctx.send(type, 'a').hold(script(note(n))), `sender ${n}`)
    await world.pass(300)
    await call('plain', (ctx) => ctx.remind(`${n}`, { after: 0, method: 'hold', args: [script(note(n + 1))] }))
    await world.pass(300)
    await start(note(n + 2), `run ${n}`)
  }
  await go()
  await world.pass(6000)
  assert.deepEqual([log, world.errors], [[0, 1, 2, 3, 4, 5], []])
})

test('queued runs keep their order through a restart and cancellations, and each costs a few writes', async (t) => {
  const { world, type, call, start, go, note, log, script, find } = await open(t, {}, { mailboxMax: 5 })
  const numbers = Array.from({ length: 200 }, (_, n) => n)
  await start(waitForGo)
  await call(
    'plain',
    (ctx) => numbers.map((n) => ctx.start(`${n}`, { method: 'hold', args: [script(note(n))] })).length,
  )
  await world.downtime(1, [type])
  assert.partialDeepStrictEqual(await find('7'), { status: 'waiting', heldBy: { run: 'job' } })
  await call('peek', (ctx) => ['0', '1'].map((id) => ctx.cancelRun(id)).length)
  await go()
  assert.deepEqual(log, numbers.slice(2))
  assert.ok(world.actors.store.publishedRevision < 4 * numbers.length)
})

test('a failed run gives up its place, and queues again when it is retried', async (t) => {
  const { world, start, go, note, log, find } = await open(t)
  let isDown = true
  await start(async (ctx) => {
    await ctx.waitFor('go')
    await ctx.step('pay', () => (isDown ? Promise.reject(new TerminalError('down')) : log.push('paid')))
  })
  await start(waitForGo, 'second')
  await start(note('third'), 'third')
  await go()
  isDown = false
  assert.equal(await world.actors.runs.retry(job), true)
  await world.pass(100)
  assert.equal((await find())?.heldBy?.run, 'second')
  await go('second')
  assert.deepEqual(log, ['third', 'paid'])
})

test('compensation waits until each aborted step has settled or timed out, and the run does not start anew', async (t) => {
  const { world, call, start, log, note, script, find } = await open(t)
  const { clock } = world
  for (const [timeout, expectedMs] of [
    [200, 300],
    [500, 500],
  ]) {
    const since = clock.now()
    await start(async (ctx) => {
      await Promise.allSettled([ctx.step('slow', () => clock.sleep(300)), ctx.step('stuck', hang, { timeout })])
      await ctx.step('undo', () => log.push(clock.now() - since), { cancellable: false })
      ctx.start('job', { method: 'hold', args: [script(note('anew'))] })
    })
    const next = call('hold', note('next'))
    for (let beat = 0; beat < 6; beat++)
      await call('peek', (ctx) => beat < 2 && ctx.cancelRun('job')).then(() => world.pass(100))
    await next
    assert.deepEqual([log.splice(0), (await find())?.status], [[expectedMs, 'next'], 'cancelled'])
  }
})

test('a call that would wait for itself fails at once, and a cycle of two holders is broken', async (t) => {
  const { world, type, call, script } = await open(t, { attempts: 1 })
  const back: Script = (ctx) => outcomeOf(ctx.call(type, 'a').hold(script(() => 'ran')))
  const later =
    (code: Script): Script =>
    (ctx) =>
      ctx.sleep(0).then(() => code(ctx))
  const through = (actor: string, code: Script): Script => {
    const index = script(code)
    return (ctx) => outcomeOf(ctx.call(type, actor).hold(index))
  }
  const inStep: Script = (ctx) => ctx.step('call', () => back(ctx))
  for (const code of [back, later(back), inStep, later(through('b', later(through('c', later(back)))))]) {
    assert.equal((await Promise.all([call('hold', code), world.pass(0)]))[0], 'actors.deadlock')
  }
  assert.equal(await call('hold', (ctx) => ctx.call(type, 'a').peek(script(() => 'read'))), 'read')
  const crossed = [call('hold', later(through('b', () => 'ran'))), call('hold', later(back), 'b')]
  await world.pass(1000)
  assert.deepEqual((await Promise.all(crossed)).sort(), ['actors.deadlock', 'ran'])
})

test("a child's message for an exclusive method does not keep its end from the holder", async (t) => {
  const { world, type, start, script, note, log } = await open(t)
  const child = script((ctx) => ctx.sleep(100).then(() => ctx.send(type, 'a').hold(script(note('message')))))
  await start((ctx) => ctx.call(type, 'b').plain(child).then(note('parent')))
  await world.pass(200)
  assert.deepEqual([log, world.errors], [['parent', 'message'], []])
})

test('adding or removing the lists harms no waiting run', async (t) => {
  const { world, type, typeWith, start, go, note, log } = await open(t, noLists)
  for (const id of ['one', 'two']) await start((ctx) => ctx.waitFor('go').then(note(id)), id)
  await world.downtime(1, [typeWith({})])
  await start(note('new'))
  await go('two')
  assert.deepEqual(log, ['two'])
  await world.downtime(1, [type])
  await go('one')
  assert.deepEqual(log, ['two', 'one', 'new'])
})

test('a deletion frees the actor, and a stop does not wait for the holder', async (t) => {
  const { world, call, start, note, log } = await open(t)
  await start(waitForGo)
  await start(note('deleted'), 'queued')
  await Promise.all([call('hold', note('ran')), world.actors.delete('s', 'a')])
  await start(waitForGo)
  const left = call('hold', note('left'))
  await world.actors.close()
  await world.clock.advanceAwaiting(1000)
  assert.deepEqual([await left, log], ['routing.unavailable', ['ran']])
})

test('a shared method reads the committed state during a step, without a permit and after a deploy', async (t) => {
  const { world, type, call, start } = await open(t, { concurrency: 1 })
  await world.actors.close()
  const { deploy } = await world.host([type])
  await start((ctx) => {
    ctx.state.n = 1
    return ctx.step('long', () => ctx.state.n++ && hang())
  })
  assert.equal(await call('peek', (ctx) => ctx.state.n), 1)
  deploy([type])
  assert.equal(await call('peek', (ctx) => ctx.state.n), 1)
})

test('a shared method waits for onActivate, but not for the call that follows it', async (t) => {
  const [activated, ended] = [gate(), gate()]
  const onActivate: Script = (ctx) => activated.opened.then(() => ctx.state.n++)
  const { call } = await open(t, { onActivate })
  const [long, read] = [call('plain', () => ended.opened), call('peek', (ctx) => ctx.state.n)]
  activated.open()
  assert.equal(await read, 1)
  ended.open()
  await long
})

test('a shared method passes the hooks for access, and any write in it fails the whole call', async (t) => {
  let isAllowed = true
  const { world, type, call, start, find } = await open(t, { authorize: () => isAllowed })
  await start(waitForGo)
  const writes: Script[] = [
    (ctx) => ctx.state.n++,
    (ctx) => ctx.keys.set('k', 1),
    (ctx) => ctx.emit('event'),
    (ctx) => ctx.send(type, 'b').plain(0),
    (ctx) => ctx.call(type, 'b').plain(0),
    (ctx) => ctx.remind('plain', { after: 1 }),
    (ctx) => ctx.start('plain'),
    (ctx) => ctx.delete(),
    (ctx) => ctx.step('step', () => {}),
    async (ctx) => ctx.sleep(1),
  ]
  for (const write of writes) {
    assert.equal(await call('peek', (ctx) => [ctx.cancelRun('job'), write(ctx)][1]), 'actors.read_only', String(write))
  }
  assert.equal(await call('plain', (ctx) => ctx.start('peek')), 'actors.bad_argument')
  isAllowed = false
  assert.equal(await call('peek', (ctx) => ctx.cancelRun('job')), 'actors.forbidden')
  isAllowed = true
  await call('peek', (ctx) => ctx.notify('job', 'go', 'went'))
  await world.pass(0)
  assert.equal((await find())?.result, 'went')
})

test('the order of exclusive methods does not depend on which read misses', async (t) => {
  const misses = await compareEveryMiss(async () => {
    const { world, type, call, start, note, log } = await open(t, {}, { store: smallSegments })
    await start((ctx) => ctx.waitFor('go').then(note('holder')))
    await start(note('run'), 'queued')
    await world.open([type], { store: smallSegments })
    const calls = () => [call('hold', note(1)), call('hold', note(2)), call('peek', (ctx) => ctx.notify('job', 'go'))]
    return {
      stores: [world.actors.store],
      act: () => Promise.all([...calls(), world.pass(200)]),
      observe: async () => assert.deepEqual(log, ['holder', 'run', 1, 2]),
    }
  })
  assert.ok(misses > 0)
})

test('a connection opens during a step, unless it has a hook, and ends after it', async (t) => {
  for (const [options, opensAtOnce] of [
    [{}, true],
    [{ onConnect() {} }, false],
    [{ shared: undefined }, true],
  ] as const) {
    const { world, start, script } = await open(t, options)
    const ended = gate()
    await start((ctx) => ctx.step('long', () => ended.opened))
    const page = world.actors.connect('s', 'a')
    let isOpen = false
    void page.ready.then(() => (isOpen = true))
    await world.pass(100)
    assert.equal(isOpen, opensAtOnce)
    // Without the list, `peek` waits for the step of an exclusive run.
    if (isOpen && !('shared' in options)) {
      const count = script((ctx) => ctx.connections().length)
      assert.equal(await Object(page.actor).peek(count), 1)
      page.close()
      await world.pass(4000)
      assert.equal(await world.actors.call('s', 'a', 'peek', [count]), 1)
    }
    ended.open()
    await page.ready
  }
})

test('an exclusive onRequest takes turns with itself and with methods, and a method of that name keeps the name', async (t) => {
  let shipments = 0
  const ship: Script = async (ctx) => {
    if (ctx.state.n === 0) await ctx.step('ship', () => shipments++)
    ctx.state.n = 1
  }
  const onRequest: Script = async (ctx) => {
    await ship(ctx)
    return new Response('ok')
  }
  const { world, call, typeWith } = await open(t, { exclusive: ['hold', 'onRequest'], onRequest })
  const request = { method: 'POST', url: 'http://127.0.0.1/', headers: [], body: new Uint8Array() }
  const deliver = async (id: string) => (await Object(world.actors).request('s', id, request)).status
  const replies = await Promise.all([deliver('a'), deliver('a'), call('hold', ship), world.pass(100)])
  assert.deepEqual([shipments, ...replies.slice(0, 2)], [1, 200, 200])

  await world.open([typeWith({ methods: { onRequest: ship }, exclusive: ['onRequest'], shared: [], onRequest })])
  await Promise.all([...[1, 2].map(() => world.actors.call('s', 'b', 'onRequest')), world.pass(100)])
  assert.equal(shipments, 2)
})

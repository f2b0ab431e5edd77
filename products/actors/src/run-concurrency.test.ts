/** What ties concurrent steps together, and what a run reports instead of dropping it. This file needs its own process. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { defineActor, runsOf, TerminalError } from './api/index.ts'
import { hang, job, runWorld } from './run-suite.ts'
import { type Script, scripted, World } from './world-suite.ts'

const refuse = (): Promise<never> => Promise.reject(new TerminalError('no'))

for (const receiptMs of [100, 300]) {
  test(`a once step of ${receiptMs} ms that is tied to a failing step does not run again`, async (t) => {
    const { world, start, runs, outcome } = await runWorld(t)
    let receipts = 0
    let bookings = 0
    await start((ctx) =>
      Promise.all([
        ctx.step('receipt', () => world.clock.sleep(receiptMs).then(() => (ctx.state.value = ++receipts)), {
          once: true,
        }),
        ctx.step('book', () => world.clock.sleep(++ctx.state.n && 200).then(() => ++bookings > 1 || refuse())),
      ]),
    )
    assert.match(String(await outcome()), /made changes and then failed/)
    assert.match(String((await runs().get(job))?.steps[0].error), /work is done.* without any change/)
    await runs().retry(job)
    assert.deepEqual([await outcome(), receipts], [[1, true], 1])
  })
}

test('a step that has no part in the changes of its sibling survives its failure and a crash', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type])
  const starts: string[] = []
  const attempts = [hang, () => world.clock.sleep(50).then(() => assert.fail()), () => {}]
  const both = script((ctx) =>
    Promise.all([
      ctx.step('book', () => ++ctx.state.n && attempts.shift()!()),
      ctx.step('receipt', () => ctx.keys.set('sent', starts.push('receipt')), { once: true }),
    ]).then(() => [ctx.state.n, ctx.keys.get('sent')]),
  )
  await actors.get(type, 'a').other(script((ctx) => ctx.start('job', { method: 'run', args: [both] })))
  await world.pass(100)
  changeLeader()
  await world.pass(3000)
  assert.deepEqual([(await runsOf(actors).find(job))?.result, starts], [[1, 1], ['receipt']])
})

test('a once step stays finished if the effects of a step that ends with it are refused', async (t) => {
  const { start, runs, outcome } = await runWorld(t)
  let receipts = 0
  const targets = ['absent', 'job']
  await start((ctx) =>
    Promise.all([
      ctx.step('receipt', () => ++receipts, { once: true }),
      ctx.step('tell', () => ctx.notify(targets.shift()!, 'sent')),
    ]).then(() => ctx.waitFor('sent')),
  )
  assert.deepEqual([await outcome(), receipts, (await runs().find(job))?.steps[1].attempts], [true, 1, 1])
})

test('concurrent steps see the keys of each other, and the later write stays', async (t) => {
  const { world, start, outcome } = await runWorld(t)
  const writing =
    (write: (ctx: Parameters<Script>[0], ms: number) => void, end: () => unknown = () => {}): Script =>
    async (ctx) => {
      const step = (ms: number, then?: () => unknown) =>
        ctx.step('write', () => {
          write(ctx, ms)
          return world.clock.sleep(ms).then(then)
        })
      await Promise.all([step(200, end), step(100)])
      return ctx.keys.get('k')
    }
  const add: Script = (ctx) => ctx.keys.set('k', (ctx.keys.get<number>('k') ?? 0) + 1)
  await start(writing(add), 'adds')
  await start(
    writing((ctx, ms) => ctx.keys.set('k', ms)),
    'sets',
  )
  await start(
    writing(add, () => assert.fail()),
    'fails',
  )
  assert.deepEqual([await outcome(500, 'adds'), await outcome(0, 'sets')], [2, 100])
  assert.match(String(await outcome(0, 'fails')), /made changes and then failed/)
})

test('a step or the method can signal and cancel a run that a running step has started', async (t) => {
  const { world, script, start, runs, outcome } = await runWorld(t)
  const waiter = script((ctx) => ctx.waitFor('go'))
  const siblings: [Script, string][] = [
    [(ctx) => ctx.step('tell', () => ctx.notify('waiter', 'go')), 'done'],
    [(ctx) => ctx.sleep(1).then(() => ctx.notify('waiter', 'go')), 'done'],
    [(ctx) => ctx.step('stop', () => ctx.cancelRun('waiter')), 'cancelled'],
  ]
  for (const [index, [sibling, status]] of siblings.entries()) {
    const actor = String(index)
    await start((ctx) => {
      const begun = ctx.step('begin', () => {
        ctx.start('waiter', { method: 'run', args: [waiter] })
        return world.clock.sleep(200)
      })
      return Promise.all([begun, sibling(ctx)]).then(() => true)
    }, actor)
    assert.equal(await outcome(500, actor), true)
    assert.equal((await runs().find({ ...job, actor, id: 'waiter' }))?.status, status)
  }
})

test('a replay gets what the method has read from the keys of a running step', async (t) => {
  const { world, start, outcome, state } = await runWorld(t)
  await start(async (ctx) => {
    const items = [{ by: 'method' }]
    const step = ctx.step('import', async () => {
      ctx.keys.set('progress', 'half')
      await world.clock.sleep(200)
      ctx.keys.set('progress', 'all')
      Object(ctx.state.value).unshift({ by: 'step' })
    })
    await ctx.sleep(100)
    ctx.keys.set('own', 'own')
    ctx.state.value = items
    const [item] = items
    const seen = [ctx.keys.get('progress'), ...ctx.keys.list().map(({ value }) => value)]
    await step
    await ctx.sleep(100)
    item.by += ' twice'
    return seen
  })
  assert.deepEqual(await outcome(), ['half', 'own', 'half'])
  assert.deepEqual(await state(), { n: 0, value: [{ by: 'step' }, { by: 'method twice' }] })
})

for (const mishap of ['crash', 'failure']) {
  test(`a write on which the method has built counts once after a ${mishap} of its running step`, async (t) => {
    const { type, script } = scripted()
    const world = new World(t)
    const { actors, changeLeader } = await world.host([type])
    const attempts = [mishap === 'crash' ? hang : () => world.clock.sleep(200).then(() => assert.fail()), () => {}]
    const both = script(async (ctx) => {
      const add = (n: number): void => ctx.keys.set('sum', (ctx.keys.get<number>('sum') ?? 0) + n)
      const step = ctx.step('add', () => {
        add(1)
        return attempts.shift()!()
      })
      await Promise.all([step, ctx.sleep(100).then(() => add(10))])
      return ctx.keys.get('sum')
    })
    await actors.get(type, 'a').other(script((ctx) => ctx.start('job', { method: 'run', args: [both] })))
    await world.pass(150)
    if (mishap === 'crash') changeLeader()
    await world.pass(3000)
    assert.equal((await runsOf(actors).find(job))?.result, 11)
  })
}

test('a run reports the work that it does not await, and nothing else', async (t) => {
  const { world, start, outcome } = await runWorld(t)
  const branches: [Script, RegExp][] = [
    [async (ctx) => await ctx.sleep(day), /without awaiting a sleep$/],
    [async (ctx) => await ctx.step('a', refuse), /without awaiting a failure \(step a .* no\)$/],
    [(ctx) => ctx.step('a', refuse), /without awaiting a failure/],
    [(ctx) => ctx.step('a', refuse).then(String), /without awaiting a failure/],
    [(ctx) => Promise.race([ctx.step('a', hang, { once: true }), ctx.sleep(1)]), /without awaiting step a$/],
    [(ctx) => ctx.step('a', refuse).catch(String), /^$/],
    [(ctx) => Promise.race([ctx.step('a', hang), ctx.waitFor('b'), ctx.sleep(1)]), /^$/],
  ]
  if (Number.parseInt(process.versions.node, 10) >= 24) {
    branches.push([(ctx) => ctx.step('a', refuse).catch(() => assert.fail('replaced')), /a failure \(replaced\)/])
  }
  for (const [branch, report] of branches) {
    await start((ctx) => branch(ctx) && ctx.sleep(100).then(() => 'done'))
    assert.equal(await outcome(), 'done')
    assert.match(String(world.errors.splice(0)), report, String(branch))
  }
})

test('the application still gets its own unhandled rejections, also that of a failed call', async (t) => {
  const { world, type, script, call } = await runWorld(t)
  const listeners = process.listeners('unhandledRejection')
  const seen: unknown[] = []
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', (error) => seen.push(Object(error).code))
  void call((ctx) => ctx.call(type, 'b').run(script(refuse)))
  await world.pass(100)
  void Promise.reject({ code: 'own' })
  await world.pass(100)
  process.removeAllListeners('unhandledRejection')
  for (const listener of listeners) process.on('unhandledRejection', listener)
  assert.deepEqual(seen, ['actors.method_failed', 'own'])
})

test('a step that changes an argument or an earlier result is warned of, unless a replay keeps the change', async (t) => {
  const warnings = t.mock.method(process, 'emitWarning', () => {})
  type Order = { n: number }
  const type = defineActor({
    name: 'given',
    state: () => ({ orders: [] as Order[] }),
    methods: {
      argument: (ctx, order: Order) => ctx.step('pay', () => order.n++),
      result: (ctx) => ctx.step('load', () => [1]).then((list) => ctx.step('pay', () => list.push(2))),
      returned: (ctx, order: Order) => ctx.step('pay', () => Object.assign(order, { n: 1 })),
      stored: (ctx, order: Order) => ctx.step('pay', () => ctx.state.orders.push(order) + order.n++),
      between: (ctx, order: Order) =>
        Promise.all([
          ctx.step('pay', () => world.clock.sleep(200).then(Number).then(String)),
          ctx.sleep(1).then(() => order.n++),
        ]),
    },
  })
  const world: World = new World(t)
  const actors = await world.open([type])
  await Promise.all([
    ...Object.keys(type.methods).map((name) => actors.call(type, name, name, [{ n: 0 }])),
    world.pass(500),
  ])
  assert.deepEqual(warnings.mock.calls.map((call) => String(call.arguments[0]).split(',')[0]).sort(), [
    'a step in argument of given changes an argument',
    'a step in result of given changes an earlier result',
  ])
})

test('a run that reads more keys than a journal keeps fails', async (t) => {
  const { start, call, outcome } = await runWorld(t)
  await call((ctx) => [...'ab'].map((key) => ctx.keys.set(key, key.repeat(900_000))).length)
  await start(async (ctx) => {
    let chars = 0
    for (const key of 'ab'.repeat(20)) chars += ctx.keys.get<string>(key)!.length
    await ctx.sleep(1)
    return ctx.step('upload', () => chars)
  })
  assert.match(String(await outcome()), /what a run reads outside its steps exceeds the limit/)
})

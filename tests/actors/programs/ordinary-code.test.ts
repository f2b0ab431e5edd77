/** Code that is written without a thought for OrbitKV: unions, wrappers, libraries' objects, Dates, and the options of other engines. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor, openActors } from 'orbitkv/actors'
import * as v from 'valibot'
import { temporaryFolder } from '../../support/files.ts'
import { take } from '../harness.ts'
import { type Context, openType } from './open.ts'

test('a state may be a union, and gets only the properties that are new to it', async (t) => {
  const { path } = temporaryFolder(t)
  const methods = {
    read: (ctx: { state: object }) => ctx.state,
    async pay(ctx: Pick<Context, 'step'> & { state: object }) {
      ctx.state = { receipt: await ctx.step('charge', () => 7) }
      await ctx.step('mail', () => {})
    },
    touch: (ctx: { state: object }) => Object.assign(ctx.state, { receipt: Object(ctx.state).receipt + 1 }),
  }
  for (const [initial, method, expected] of [
    [{ items: [] }, 'pay', { receipt: 7 }],
    [{ note: '' }, 'touch', { receipt: 8, note: '' }],
    [{ items: [], note: 'new', tags: [] }, 'read', { receipt: 8, note: '', tags: [] }],
  ] as const) {
    const Cart = defineActor({
      name: 'cart',
      state: (): object => initial,
      methods,
      views: { all: (ctx) => ctx.state },
    })
    const actors = await openActors(path, { actors: [Cart] })
    t.after(() => actors.close())
    await actors.get(Cart, 'a')[method]()
    assert.deepEqual(await actors.get(Cart, 'a').read(), expected)
    assert.deepEqual((await actors.query(Cart, { view: 'all' })).actors[0].value, expected)
    await actors.close()
  }
})

test("a schema's defaults and transformations apply, and it strips nothing", async (t) => {
  const name = v.optional(v.pipe(v.string(), v.trim()), 'nobody')
  const { call, actors } = await openType(
    t,
    { read: (ctx) => ctx.state, set: (ctx, members) => void Object.assign(ctx.state, members) },
    {
      schema: v.object({
        name,
        cents: v.optional(
          v.pipe(
            v.number(),
            v.transform((n) => n * 100),
          ),
        ),
      }),
    },
  )
  assert.deepEqual(await call('read'), { log: [], name: 'nobody' })
  await call('set', { name: ' Ann ' })
  assert.deepEqual((await actors.inspect('a', '1')).state, { log: [], name: 'Ann' })
  await assert.rejects(call('set', { name: 1 }), { code: 'actors.invalid' })
  await call('set', { cents: 2 })
  assert.deepEqual(await call('read'), { log: [], name: 'Ann', cents: 2 })
})

for (const changes of [false, true]) {
  test(`a wrapped async method waits for a step that ${changes ? 'changes' : 'keeps'} the state`, async (t) => {
    const traced = (method: (ctx: Context, item: string) => unknown) => (ctx: Context, item: string) =>
      method(ctx, item)
    const lookUps: string[] = []
    let [begun, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const { call, log } = await openType(t, {
      add: traced(async (ctx, item) => {
        await lookUps.push(item)
        return ctx.state.log.push(item)
      }),
      checkout: traced(async (ctx) => {
        await ctx.step('pay', () => [begun.resolve(), ended.promise][1])
        if (changes) ctx.state.log.push('paid')
      }),
    })
    for (const item of ['tea', 'jam']) {
      const paying = call('checkout')
      await begun.promise
      const adding = call('add', item)
      await new Promise(setImmediate)
      ended.resolve()
      await Promise.all([paying, adding])
      ;[begun, ended] = [Promise.withResolvers(), Promise.withResolvers()]
    }
    assert.deepEqual(await log(), changes ? ['paid', 'tea', 'paid', 'jam'] : ['tea', 'jam'])
    // Only its first call shows that the method returns a promise.
    assert.deepEqual(lookUps, changes ? ['tea', 'tea', 'jam'] : ['tea', 'jam'])
  })
}

class Result {
  rows = [{ at: new Date(5) }]
  socket = { close() {}, owner: this }
  get count() {
    return this.rows.length
  }
}

for (const [use, expected] of [
  [() => 'booked', 'booked'],
  [({ result }) => result.rows, [{ at: new Date(5) }]],
  [({ result }) => result.count, /count of Result is used by the method/],
  [({ result }) => result.socket, /socket of Result is used by the method/],
  [({ result }) => result, /is an instance of Result/],
] as [(given: { result: Result }) => unknown, unknown][]) {
  test(`a step returns a library's object, and the method does ${use}`, async (t) => {
    let inserts = 0
    const { call, actors } = await openType(t, {
      async book(ctx) {
        await ctx.step('fetch', () => new Response('ok'))
        const given = await ctx.step('insert', () => ({ result: new Result(), n: ++inserts, undo() {} }))
        await ctx.sleep(10)
        return use(given)
      },
    })
    const [outcome] = await Promise.all([call('book').catch(String), actors.advance(100)])
    if (expected instanceof RegExp) assert.match(String(outcome), expected)
    else assert.deepEqual(outcome, expected)
    assert.equal(inserts, 1)
  })
}

test('arguments, results, messages, events and callers hold what the structured codec keeps', async (t) => {
  const map = new Map<unknown, unknown>([[new Date(1), new Set([2n, Uint8Array.of(3)])]])
  const value = [undefined, Number.NaN, { map, types: [['Date', 'value']] }, -Infinity]
  const { call, to, actors } = await openType(
    t,
    {
      echo: (ctx, absent = 'default', given) => [absent, given, ctx.caller],
      async relay(ctx, given): Promise<void> {
        const [, echoed] = await to(ctx, 'call', 'other').echo(undefined, given)
        await ctx.sleep(0)
        to(ctx, 'send', '1').publish(echoed)
      },
      publish: (ctx, given) => ctx.emit('value', given),
      keep: (ctx) => ctx.keys.set('k', new Date()),
    },
    { authenticate: () => ({ since: new Date(9) }) },
  )
  assert.deepEqual(await call('echo', undefined, value), ['default', value, { since: new Date(9) }])
  await Promise.all([call('relay', value), actors.advance(100)])
  assert.deepEqual((await take(actors.subscribe('a', '1', { from: 'start' }), 1))[0].data, value)
  const cycle = new Map<number, unknown>()
  for (const bad of [new Result(), new (class Tags extends Set {})(), cycle.set(1, cycle)])
    await assert.rejects(call('echo', bad), { code: 'actors.not_json' })
  await assert.rejects(call('keep'), { code: 'actors.not_json' })
})

test('an unknown option, or an undefined one that would narrow a read, is refused', async (t) => {
  let charges = 0
  const uses: ((ctx: Context, options: never) => unknown)[] = [
    (ctx, options) => ctx.step('charge', () => charges++, options),
    (ctx, options) => ctx.sleep(1, options),
    (ctx, options) => ctx.waitFor('go', options),
    (ctx, options) => ctx.start('use', options),
    (ctx, options) => ctx.emit('event', 1, options),
    (ctx, options) => Object(ctx).cancelReminder('use', options),
    (ctx, options) => ctx.keys.list(options),
    (ctx, options) => ctx.keys.load(options),
  ]
  const { call, actors } = await openType(t, {
    use: async (ctx, index: number) => uses[index](ctx, { retries: 0 } as never),
    list: (ctx) => ctx.keys.list({ prefix: undefined } as object),
  })
  for (const index of uses.keys()) await assert.rejects(call('use', index), /retries/)
  await assert.rejects(call('list'), /prefix/)
  await assert.rejects(actors.list('a', { prefix: undefined } as object), /prefix/)
  for (const name of ['prefix', 'ids']) await assert.rejects(actors.query('a', { [name]: undefined }), new RegExp(name))
  assert.equal(charges, 0)
})

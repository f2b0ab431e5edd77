/** Stored state: migrations, keys, reads of past states, deletion, queries and events. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { defineActor, type KeyListOptions } from './api/index.ts'
import { Counter, outcomeOf, scripted, take, World } from './world-suite.ts'

test('states are migrated step by step, and a newer or unreachable one is left intact', async (t) => {
  const V3 = defineActor({
    name: 'counter',
    version: 3,
    state: () => '',
    migrations: { 2: ({ n }: { n: number }) => n * 10, 3: (n: number) => `#${n}` },
    methods: { read: (ctx) => ctx.state },
  })
  const world = new World(t)
  let actors = await world.open([Counter])
  for (const id of ['a', 'b']) await actors.get(Counter, id).add(2)
  actors = await world.open([V3])
  assert.deepEqual((await actors.query(V3, { ids: ['b'] })).actors, [{ id: 'b', value: '#20' }])
  assert.equal(await actors.get(V3, 'a').read(), '#20')
  actors = await world.open([defineActor({ ...V3, migrations: {} })])
  assert.equal(await outcomeOf(actors.get(V3, 'b').read()), 'actors.no_migration')
  actors = await world.open([Counter])
  assert.equal(await outcomeOf(actors.get(Counter, 'a').add(1)), 'actors.newer_state')
  assert.equal(await actors.get(Counter, 'b').add(1), 3)
  assert.equal((await actors.inspect(Counter, 'a')).state, '#20')
})

test('keys agree with a sorted map, with and without the changes of the running call', async (t) => {
  const Table = defineActor({
    name: 'table',
    state: () => null,
    methods: {
      edit(ctx, changes: [string, number | null][], options: KeyListOptions) {
        for (const [key, value] of changes) value === null ? ctx.keys.delete(key) : ctx.keys.set(key, value)
        return { listed: ctx.keys.list(options), ab: ctx.keys.get('ab') ?? null }
      },
    },
  })
  const actors = await new World(t).open([Table])
  await actors.get(Table, 'tt').edit([['a', -1]], {})
  const random = new Random(1)
  const names = ['a', 'aa', 'ab', 'abc', 'b', 'ba', 'é', '\uffff', '😀']
  const compare = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b))
  const model = new Map<string, number>()
  for (let step = 0; step < 300; step++) {
    const changes = [1, 2].map((): [string, number | null] => [random.pick(names), random.chance(3) ? null : step])
    for (const [key, value] of changes) value === null ? model.delete(key) : model.set(key, value)
    const [prefix, reverse, limit] = [random.pick(['', '', 'a', 'b']), random.chance(2), random.between(1, 6)]
    const after = random.chance(2) ? random.pick(names) : undefined
    const sign = reverse ? -1 : 1
    const listed = [...model]
      .filter(([key]) => key.startsWith(prefix) && (after === undefined || sign * compare(key, after) > 0))
      .sort(([a], [b]) => sign * compare(a, b))
      .slice(0, limit)
      .map(([key, value]) => ({ key, value }))
    const options = { prefix, reverse, limit, ...(after && { after }) }
    assert.deepEqual(await actors.get(Table, 't').edit(changes, options), { listed, ab: model.get('ab') ?? null })
  }
})

test('delete removes all that an actor has, and the past can still be read', async (t) => {
  const Note = defineActor({
    name: 'note',
    state: () => '',
    methods: {
      write(ctx, text: string) {
        ctx.state = text
        ctx.keys.set('copy', text)
        ctx.emit('written')
        ctx.remind('write', { after: 5000, args: ['again'] })
      },
    },
    views: { copy: ({ keys }) => keys.get<string>('copy') },
  })
  const world = new World(t)
  const actors = await world.open([Note])
  await actors.get(Note, 'n').write('first')
  const at = new Date(world.clock.now() + 50)
  await world.pass(100)
  await actors.get(Note, 'n').write('second')
  assert.deepEqual([await actors.delete(Note, 'n'), await actors.delete(Note, 'n')], [true, false])
  await world.pass(61_000)
  assert.equal(actors.store.stats().keysLive, 0)
  assert.equal((await actors.inspect(Note, 'n')).exists, false)
  assert.equal((await actors.inspect(Note, 'n', { at })).state, 'first')
  assert.deepEqual((await actors.query(Note, { view: 'copy', at })).actors, [{ id: 'n', value: 'first' }])
  await actors.store.compact()
  assert.equal(await outcomeOf(actors.inspect(Note, 'n', { at })), 'engine.compacted')
})

test('queries page through ids or a prefix without activating anything', async (t) => {
  const world = new World(t)
  let actors = await world.open([Counter, { ...Counter, name: 'counter2' }])
  for (const [n, id] of ['a', 'b', 'b1', 'b2', 'b3', 'c'].entries()) await actors.get(Counter, id).add(n + 1)
  await actors.call('counter2', 'b', 'add', [9])
  actors = await world.open([Counter])
  const options = { prefix: 'b', view: 'above', args: [2] as [number], limit: 2 } as const
  const first = await actors.query(Counter, options)
  const rest = await actors.query(Counter, { ...options, cursor: first.cursor })
  const values: number[] = [...first.actors, ...rest.actors].map(({ value }) => value)
  assert.deepEqual([values, rest.cursor], [[3, 4, 5], undefined])
  const byId = await actors.query(Counter, { ids: ['c', 'missing', 'a', 'c'] })
  assert.deepEqual(
    byId.actors.map(({ id, value }) => id + value.n),
    ['a1', 'c6'],
  )
  assert.deepEqual((await actors.query(Counter, { ids: [] })).actors, [])
  const listed = { actors: [{ id: 'a', version: 1, bytes: 7, isActive: false }], cursor: 'a' }
  assert.deepEqual(await actors.list(Counter, { limit: 1 }), listed)
  for (const bad of [{ limit: 0 }, { ids: ['a'], prefix: 'a' }, { at: new Date(Number.NaN) }, { cursor: '' }]) {
    assert.equal(await outcomeOf(actors.query(Counter, bad)), 'actors.bad_argument')
  }
})

test('subscribers resume where they left off, and learn of events that are gone', async (t) => {
  const types = [defineActor({ ...Counter, eventsMax: 5 })]
  const world = new World(t)
  let actors = await world.open(types)
  const dataOf = async (from: string | undefined, count: number) =>
    (await take(actors.subscribe(Counter, 'a', { from }), count)).map(({ data }) => data)
  const live = actors.subscribe(Counter, 'a')
  await live.ready
  const received = take(live, 2)
  await actors.get(Counter, 'a').announce(4)
  assert.equal((await received)[1].id, live.resumeFrom)
  actors = await world.open(types)
  assert.deepEqual(await dataOf(live.resumeFrom, 2), [3, 4])
  await actors.get(Counter, 'a').announce(6)
  assert.equal(await outcomeOf(dataOf(live.resumeFrom, 1)), 'actors.events_expired')
  assert.deepEqual(await dataOf('start', 5), [6, 7, 8, 9, 10])
  await actors.delete(Counter, 'a')
  await actors.get(Counter, 'a').announce(1)
  assert.deepEqual(await dataOf(live.resumeFrom, 1), [1])
  const endedByClose = take(actors.subscribe(Counter, 'a'), 1)
  await world.pass(4000)
  await actors.close()
  assert.deepEqual(await endedByClose, [])
})

test('a migration that returns nothing is refused, and the corrected one finds the state', async (t) => {
  const world = new World(t)
  const upgraded = (migration: (old: { n: number }) => unknown) =>
    world.open([defineActor({ ...Counter, version: 2, migrations: { 2: migration } })])
  await (await world.open([Counter])).get(Counter, 'a').add(3)
  await assert.rejects((await upgraded((old) => void old.n++)).get(Counter, 'a').read(), {
    code: 'actors.bad_migration',
  })
  assert.equal(await (await upgraded((old) => ({ n: old.n + 1 }))).get(Counter, 'a').read(), 4)
})

test('a listing of keys without a limit is complete, or fails', async (t) => {
  const { type, script } = scripted()
  const actor = (await new World(t).open([type])).get(type, 'a')
  const fill = script((ctx) => {
    for (let i = 0; i < 1000; i++) ctx.keys.set(`k${ctx.state.n++}`, 0)
  })
  for (let i = 0; i < 10; i++) await actor.run(fill)
  assert.equal(await actor.run(script((ctx) => ctx.keys.list().length)), 10_000)
  const oneMore = script((ctx) => {
    ctx.keys.set('last', 0)
    return ctx.keys.list().length
  })
  await assert.rejects(actor.run(oneMore), { code: 'actors.too_large', message: /without a limit/ })
  const inPages = script((ctx) => {
    ctx.keys.set('last', 0)
    const first = ctx.keys.list({ after: undefined } as object)
    return [first.length, ctx.keys.list({ after: first.at(-1)!.key }).length]
  })
  assert.deepEqual(await actor.run(inPages), [10_000, 1])
})

test('a large actor is erased in small steps, also after a restart, and its successor sees none of its keys', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  let actors = await world.open([type])
  const fill = script((ctx) => {
    for (let i = 0; i < 1000; i++) ctx.keys.set(`k${ctx.state.n++}`, 0)
  })
  const fillAndDelete = async () => {
    for (let i = 0; i < 5; i++) await actors.get(type, 'a').run(fill)
    const { revision } = actors.store.owner
    await actors.delete(type, 'a')
    return revision
  }
  const revision = await fillAndDelete()
  actors = await world.downtime(1, [type])
  await world.pass(100)
  assert.equal((await actors.inspect(type, 'a')).keys, 0)
  assert.ok(actors.store.owner.revision - revision > 10)

  await fillAndDelete()
  const startAfresh = script((ctx) => {
    ctx.keys.set('k999', 1)
    return ctx.keys.list()
  })
  assert.deepEqual(await actors.get(type, 'a').run(startAfresh), [{ key: 'k999', value: 1 }])
  await world.pass(100)
  assert.equal((await actors.inspect(type, 'a')).keys, 1)
})

/**
 * What the compiler accepts and refuses in definitions. `npm run types` checks this file; running it checks
 * `defineActor`.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  type ActorContext,
  type ActorDefinition,
  type ActorEvent,
  type ActorReference,
  type ActorSubscription,
  type Actors,
  type ActorType,
  defineActor,
  type Methods,
  type StateOf,
} from './api/index.ts'

test('declared events, reminders and output are checked, and the caller has the type that authenticate returns', () => {
  const count = (ctx: ActorContext<{ n: number }>) => ctx.state.n++
  const Room = defineActor({
    name: 'room',
    state: () => ({ n: 0 }),
    types: {} as {
      events: { posted: { text: string }; cleared: undefined }
      reminders: { sweep: []; warn: [name: string] }
      output: string
    },
    authenticate: async ({ credentials }) => ({ name: credentials ?? '' }),
    onConnect: (ctx) => ctx.emit('posted', { text: ctx.caller.name }, { to: ctx.connection }),
    methods: {
      sweep: (ctx) => count(ctx),
      warn: (_ctx, name: string) => name,
      right(ctx) {
        ctx.emit('cleared')
        ctx.remind('sweep', { after: 1 })
        ctx.remind('warn ann', { after: 1, method: 'warn', args: ['ann'] })
        ctx.stream(ctx.caller?.name ?? ctx.connections()[0].caller.name)
      },
      wrong(ctx) {
        // @ts-expect-error: no such event
        ctx.emit('post', { text: '' })
        // @ts-expect-error: wrong data
        ctx.emit('posted', { text: 1 })
        // @ts-expect-error: no such reminder
        ctx.remind('swep', { after: 1 })
        // @ts-expect-error: its argument is missing
        ctx.remind('warn', { after: 1 })
        // @ts-expect-error: wrong output
        ctx.stream(1)
      },
    },
  })
  assert.equal(Room.name satisfies 'room', 'room')
  // @ts-expect-error: the reminder has no method
  defineActor({ name: 'a', state: () => 0, types: {} as { reminders: { sweep: [] } }, methods: {} })
  // @ts-expect-error: events hold no functions
  defineActor({ name: 'a', state: () => 0, types: {} as { events: { at: () => Date } }, methods: {} })
})

test('without a codec, only a state that can never be stored is refused', () => {
  interface Tree {
    children: Tree[]
    parent: Tree | null
    seen?: Date
  }
  const state = () => ({
    tree: {} as Tree,
    last: null as Date | null,
    all: [] as Date[],
    by: {} as Record<string, Date>,
  })
  const working: ActorType = defineActor({ name: 'a', state, methods: { now: () => new Date() } })
  assert.equal(working.problem, undefined)
  defineActor({ name: 'a', state: () => JSON.parse('{}'), methods: {} }) satisfies ActorType
  const cellOf = <Value>(value: Value): ActorType =>
    defineActor({ name: 'cell', state: () => ({ value }), methods: { read: (ctx) => ctx.state.value } })
  cellOf(1)
  // @ts-expect-error: state.since cannot be stored as JSON
  defineActor({ name: 'a', state: () => ({ since: new Date() }), methods: {} }) satisfies ActorType
  // @ts-expect-error: state.user.tags cannot be stored as JSON
  defineActor({ name: 'a', state: () => ({ user: { tags: new Set<string>() } }), methods: {} }) satisfies ActorType
})

test('with a codec, all that might not be stored is refused', () => {
  const state = () => ({ last: null as Date | null, totals: new Map<string, bigint>(), photo: new Uint8Array() })
  defineActor({ name: 'a', codec: 'superjson', state, methods: { last: (ctx) => ctx.state.last } })
  // @ts-expect-error: state.last cannot be stored as JSON
  defineActor({ name: 'a', codec: 'json', state: () => ({ last: null as Date | null }), methods: {} })
  // @ts-expect-error: the result of last cannot be stored as JSON
  defineActor({ name: 'a', codec: 'superjson', state, methods: { last: () => /last/ } })
  // @ts-expect-error: no such codec
  assert.throws(() => defineActor({ name: 'a', codec: 'cbor', state: () => 0, methods: {} }), /json or superjson/)
})

test('internal and retry must name methods', () => {
  const base = { name: 'a', state: () => 0, methods: { run() {} } }
  assert.throws(() => defineActor({ ...base, internal: ['rum'] }), /internal names rum/)
  assert.throws(() => defineActor({ ...base, retry: { rum: {} } }), /retry names rum/)
  assert.throws(() => defineActor({ ...base, retry: { run: { attempts: 0 } } }), /retry of run: attempts must be/)
})

/** Never run: only its types are checked. */
export async function callerTypes(actors: Actors) {
  const Room = defineActor({
    name: 'room',
    state: () => ({ n: 0 }),
    types: {} as { events: { posted: string; counted: number }; output: string },
    internal: ['sweep'],
    methods: { post: (ctx, text: string) => (ctx.state.n += text.length), sweep() {} },
  })
  const room = actors.get<typeof Room>('room', 'a', { onOutput: (data) => data satisfies string })
  const count: number = await room.post('hi')
  // @ts-expect-error: wrong argument
  await room.post(count)
  // @ts-expect-error: internal
  await room.sweep()
  // @ts-expect-error: not the type's name
  actors.get<typeof Room>('rooms', 'a')
  for await (const event of actors.connect<typeof Room>('room', 'a')) {
    if (event.name === 'counted') event.data satisfies number
    else event.data satisfies string
  }
  for await (const event of actors.subscribe(Room, 'a')) event.name satisfies 'posted' | 'counted'
  for await (const event of actors.subscribe('room', 'a')) event satisfies ActorEvent
}

/** Never run: generic code that was written against a release must still compile. */
export async function genericCaller<Type extends ActorType>(actors: Actors, type: Type) {
  const reference: ActorReference<Type> = actors.get(type, 'a')
  const events: ActorSubscription = actors.subscribe(type, 'a')
  const state: StateOf<Type> = (await actors.query(type)).actors[0].value
  return { reference, events, state }
}

/** Never run: a definition with a generic state can be called, queried and wrapped. */
export async function genericDefinition<Value>(actors: Actors, first: Value) {
  const Cell = defineActor({
    name: 'cell',
    state: () => ({ value: first }),
    methods: { read: (ctx) => ctx.state.value, write: (ctx, value: Value) => Object.assign(ctx.state, { value }) },
    views: { value: (ctx, _unused: number) => [ctx.state.value] },
  })
  await actors.get(Cell, 'a').write(first)
  const read: Value = await actors.get(Cell, 'a').read()
  const stored: Value = (await actors.query(Cell)).actors[0].value.value
  const viewed: Value[] = (await actors.query(Cell, { view: 'value', args: [1] })).actors[0].value
  const events: ActorSubscription = actors.subscribe(Cell, 'a')
  const wrap = <State, M extends Methods<State>>(definition: ActorDefinition<State, M>): ActorDefinition<State, M> =>
    defineActor({ ...definition, timeout: 1 })
  const Bare = defineActor({ name: 'bare', state: () => first, methods: { read: (ctx) => ctx.state } })
  const bare: Value = await actors.get(Bare, 'a').read()
  return { read, stored, viewed, events, wrap, bare }
}

test('a list of definitions takes a new one that differs only in its name', () => {
  const types = [defineActor({ name: 'counter', state: () => ({ n: 0 }), methods: {} })]
  types.push(defineActor({ name: 'visits', state: () => ({ n: 0 }), methods: {} }))
  assert.deepEqual(
    types.map(({ name }) => name),
    ['counter', 'visits'],
  )
})

/**
 * Seeded programs that use all of `ctx`, and the actors that run them. plain-suite.ts runs the same code without the runtime.
 *
 * A program has one right outcome, whatever the timing. Where it observes something that varies, such as the time or the winner of
 * a close race, it stores that in the state, and later reports whether its variable still agrees.
 */

import { day, Random } from '@orbitkv/base'
import { type ActorContext, defineActor, type RandomContext, type RunContext, TerminalError } from './api/index.ts'

interface Item {
  id?: string
  n: number
}

export interface State {
  total: number
  orders: Item[]
  lines: Item[]
  byName: Map<string, Item>
  seen: Record<string, unknown>
}

export type Context = ActorContext<State> & RunContext & RandomContext

/** The world outside of the actors. */
export interface Outside {
  /** An outside effect of a step, which `key` makes idempotent. */
  effect(actor: string, key: string, text: string): void
  /** Whether the program is at this point for the first time. A test may restart the actors here. */
  reach(actor: string, point: string): boolean
  delay(ms: number): Promise<void>
  /** Returns a number greater than the last one, also after a restart. */
  stamp(): number
}

/** A branch of a program, with its variables. */
interface Scope {
  readonly ctx: Context
  readonly outside: Outside
  readonly random: Random
  readonly name: string
  readonly held: Item[]
  readonly values: unknown[]
  readonly checks: (() => unknown)[]
}

type Operation = (scope: Scope) => unknown

export function initialState(): State {
  const orders = ['a', 'b', 'c'].map((id) => ({ id, n: 0 }))
  return { total: 0, orders, lines: [{ n: 0 }, { n: 0 }, { n: 0 }], byName: new Map(), seen: {} }
}

/** What other calls do to the state while a run waits. */
const edits: ((state: State) => unknown)[] = [
  (state) => (state.total += 100),
  (state) => state.orders.reverse(),
  (state) => state.orders.map((order) => (order.n += 10)),
  (state) => state.orders.unshift({ id: `new ${state.orders.length}`, n: 0 }),
  (state) => [...state.byName.values()].map((item) => (item.n += 10)),
  (state) => state.lines.push({ n: 0 }),
]

/** `ctx.call` and `ctx.send` use only the names of a type and its methods. */
const peer = peerOf(undefined as never)
const program = {
  name: 'program',
  state: initialState,
  methods: { edit(_ctx: never, _run: string, _edit: number) {}, stop(_ctx: never, _run: string) {} },
}

function step<Value>(scope: Scope, work: () => Value, label = '', options = {}): Promise<Awaited<Value>> {
  const { ctx, outside, random, name } = scope
  const text = `${name}${label} ${JSON.stringify(scope.values)}`
  const ms = random.below(4)
  const worksFirst = random.chance(2)
  const isFlaky = random.chance(8)
  return ctx.step(
    'work',
    async ({ key }): Promise<Awaited<Value>> => {
      if (isFlaky && outside.reach(ctx.id, `${name}${label} fails`)) throw new Error('try again')
      const early = worksFirst ? await work() : undefined
      outside.effect(ctx.id, key, text)
      await (worksFirst ? outside.delay(ms) : ctx.wait(outside.delay(ms)))
      outside.reach(ctx.id, `${name}${label} in its step`)
      return worksFirst ? early! : await work()
    },
    options,
  )
}

function observe({ ctx, name, checks }: Scope, value: unknown): void {
  ctx.state.seen[name] = value
  checks.push(() => ctx.state.seen[name] === value)
}

function pause({ ctx, random }: Scope): Promise<void> {
  return ctx.sleep(random.below(3))
}

/** Their results do not depend on what other branches do meanwhile. */
const independent: Record<string, Operation> = {
  sleep: pause,
  count: ({ ctx }) => void ctx.state.total++,
  step: (scope) => step(scope, () => scope.name),
  countInStep: (scope) => step(scope, () => void scope.ctx.state.total++),
  richResult: async (scope) => String(await step(scope, () => [undefined, new Set([1]), 2n])),
  random: (scope) => observe(scope, `${scope.ctx.random()} ${scope.ctx.uuid()} ${scope.ctx.now()}`),
  surroundings: (scope) => observe(scope, JSON.stringify([scope.ctx.runs(), scope.ctx.lease, scope.ctx.connections()])),
  send: ({ ctx, outside, name }) => ctx.send(peer, ctx.id).note(name, outside.stamp()),
  emit: ({ ctx, name }) => ctx.emit(name),
  call: ({ ctx, name, random }) => ctx.call(peer, ctx.id).echo(name, random.below(4)),
  callInStep: (scope) => step(scope, () => scope.ctx.call(peer, scope.ctx.id).echo(scope.name, 0)),
  refusedCall: ({ ctx }) => codeOf(ctx.call(peer, ctx.id).refuse()),
  refusedStep: ({ ctx }) => codeOf(ctx.step('refuse', () => Promise.reject(new TerminalError('no')))),
  timeout: ({ ctx }) => ctx.waitFor('nothing', { timeout: 2 }),
  stepInTime: (scope) => Promise.race([step(scope, () => 'in time'), scope.ctx.sleep(day)]),
  effectsInStep({ ctx, outside, random, name }) {
    const ms = random.below(8)
    const isFlaky = random.chance(2)
    return ctx.step('effects', async () => {
      const fails = isFlaky && outside.reach(ctx.id, `${name} fails`)
      ctx.emit(name)
      ctx.send(peer, ctx.id).note(name, outside.stamp())
      ctx.keys.set(`${name} ${fails}`, 1)
      await outside.delay(ms)
      if (fails) throw new Error('try again')
    })
  },
  async awaitedLate(scope) {
    const refuse = async () => await scope.ctx.step('refuse', () => Promise.reject(new TerminalError('no')))
    const branch = refuse()
    await scope.ctx.sleep(5)
    return codeOf(branch)
  },
  async child(scope) {
    await pause(scope)
    return scope.ctx.call(peer, scope.ctx.id).work(scope.name)
  },
  async steppingChild(scope) {
    await pause(scope)
    return scope.ctx.call(peer, scope.ctx.id).take(scope.name)
  },
  async stampedCall(scope) {
    const { ctx, name } = scope
    await pause(scope)
    return ctx.call(peer, ctx.id).echo(name, 1, `${ctx.uuid()} ${ctx.now()}`)
  },
  async elapsed({ ctx }) {
    const since = ctx.now()
    await ctx.sleep(20)
    return ctx.now() - since >= 15
  },
  async closeRace(scope) {
    const { ctx, random } = scope
    const quotes = [0, 1].map((id) => ctx.call(peer, ctx.id).echo(`${scope.name} ${id}`, random.below(4)))
    const all = [...quotes, ...(random.chance(2) ? [step(scope, () => 'step'), pause(scope).then(() => 'sleep')] : [])]
    const winner = await Promise.race(all)
    await Promise.all(all)
    observe(scope, winner)
  },
  async ownKey({ ctx, name }) {
    await ctx.keys.load([name])
    const before = ctx.keys.get(name)
    ctx.keys.set(name, 1)
    return [before, ctx.keys.get(name)]
  },
}

const sequential: Record<string, Operation> = {
  hold: ({ ctx, held, random }) => held.push(random.pick([...ctx.state.orders, ...ctx.state.lines])),
  addOrder: ({ ctx, held, name }) => ctx.state.orders.push(held[held.push({ id: name, n: 0 }) - 1]),
  addLine: ({ ctx, held }) => ctx.state.lines.push(held[held.push({ n: 0 }) - 1]),
  addByName: ({ ctx, held, name }) => ctx.state.byName.set(name, held[held.push({ n: 0 }) - 1]).size,
  write: ({ held }) => held.map((item) => ++item.n),
  writeInStep: (scope) => step(scope, () => scope.ctx.state.lines.map((line, index) => (line.n += index))),
  moveInStep: (scope) => step(scope, () => void scope.ctx.state.lines.reverse()),
  removeInStep: (scope) => step(scope, () => (scope.ctx.state.lines.shift() ?? { n: 0 }).n++),
  read: ({ ctx }) => ctx.state.total,
  async addInStep(scope) {
    const { lines } = scope.ctx.state
    scope.held.push(await step(scope, () => lines[lines.push({ n: 7 }) - 1]))
  },
  async addResultInStep(scope) {
    const item = await step(scope, () => ({ n: 3 }), ' fetch')
    await step(scope, () => scope.ctx.state.lines.push(item))
    scope.held.push(item)
  },
  credit({ ctx }) {
    const credit = ctx.keys.get<number>('credit') ?? 0
    ctx.keys.set('credit', credit + 1)
    return [credit, ctx.keys.list().length]
  },
  remind({ ctx, name }) {
    const before = ctx.reminders().length
    ctx.remind(name, { method: 'stop', after: 1000 * day })
    return before
  },
  async otherCall({ ctx, random }) {
    ctx.send(program, ctx.id).edit(ctx.run.id, random.below(edits.length))
    return random.chance(2) ? ctx.waitFor('edited') : Promise.race([ctx.waitFor('edited'), ctx.waitFor('nothing')])
  },
  async parallel(scope) {
    const branches = Array.from({ length: 2 + scope.random.below(2) }, (_, index) => ({
      ...scope,
      name: `${scope.name}/${index}`,
      random: new Random(scope.random.below(2 ** 30)),
      values: [],
    }))
    await Promise.all(branches.map((branch) => perform(branch, independent, 3)))
    return branches.map(({ values }) => values)
  },
}

const simple = { ...independent, ...sequential }
const compound: Record<string, Operation> = {
  async loop(scope) {
    for (const [index, line] of scope.ctx.state.lines.entries()) line.n += await step(scope, () => 1, ` ${index}`)
  },
  async cleanUp(scope) {
    try {
      await perform(scope, simple, 2)
      await scope.ctx.step('refuse', () => Promise.reject(new TerminalError('no')))
    } catch {
      scope.ctx.state.total--
    } finally {
      await step(scope, () => 0, ' finally')
    }
  },
  more: (scope) => perform(scope, sequential, 4),
  fork: sequential.parallel,
  effectsBesideOthers: (scope) =>
    Promise.all([0, 1].map((index) => independent.effectsInStep({ ...scope, name: `${scope.name}/${index}` }))),
}

function codeOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.catch((error) => {
    if (error.retry === 'later' || error.code.startsWith('routing.')) throw error
    return error.code
  })
}

async function perform(scope: Scope, operations: Record<string, Operation>, count: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    const kind = scope.random.pick(Object.keys(operations))
    const name = `${scope.name}.${index}${kind}`
    scope.outside.reach(scope.ctx.id, name)
    scope.values.push(await operations[kind]({ ...scope, name }))
  }
}

/** A quarter of the programs end by a cancellation, and are cancelled again while they compensate. */
async function main(ctx: Context, outside: Outside, seed: number): Promise<string> {
  const scope: Scope = { ctx, outside, random: new Random(seed), name: '', held: [], values: [], checks: [] }
  const tidy = async (): Promise<unknown[]> => [
    await codeOf(pause(scope)),
    await codeOf(step(scope, () => 0, 'tidy')),
    await codeOf(ctx.call(peer, ctx.id).take('tidy')),
  ]
  try {
    await perform(scope, { ...simple, ...compound }, 10)
    await pause(scope)
    if (scope.random.chance(4)) {
      // Only the refusal of work that has been repeated may be caught without failing the run.
      scope.values.push(await tidy(), await tidy())
      const neverAwaited = async () => await ctx.sleep(day)
      void neverAwaited()
      ctx.send(program, ctx.id).stop(ctx.run.id)
      await ctx.waitFor('the end').finally(() => ctx.send(program, ctx.id).stop(ctx.run.id))
    }
    return JSON.stringify(scope.values)
  } finally {
    scope.values.push(
      await tidy(),
      sequential.write(scope),
      scope.checks.map((check) => check()),
    )
    await step(scope, () => 0, 'end', { cancellable: false })
    for (const { name } of ctx.reminders()) ctx.cancelReminder(name)
    ctx.state.seen = {}
  }
}

function peerOf(outside: Outside) {
  return defineActor({
    name: 'peer',
    state: () => ({ notes: [] as string[], stamp: 0 }),
    reentrant: true,
    methods: {
      note({ state }, text: string, stamp: number) {
        state.notes.push(stamp > state.stamp ? text : `${text} was overtaken`)
        state.stamp = stamp
      },
      notes: (ctx) => ctx.state.notes.toSorted(),
      refuse: (): Promise<void> => Promise.reject(new Error('no')),
      async echo(ctx, text: string, ms: number, _stamp?: string) {
        await ctx.wait(outside.delay(ms))
        ctx.state.notes.push(text)
        return text
      },
      async take(ctx, text: string) {
        await ctx.step('take', () => outside.reach(ctx.id, `${text} in its child`))
        ctx.state.notes.push(text)
        return text
      },
      async work(ctx, text: string) {
        await ctx.sleep(3)
        outside.reach(ctx.id, `${text} in its child`)
        ctx.state.notes.push(text)
        return text
      },
    },
  })
}

export function programTypes(outside: Outside) {
  const run = (ctx: Context, seed: number): Promise<string> => main(ctx, outside, seed)
  const Program = defineActor({
    name: 'program',
    codec: 'superjson',
    state: initialState,
    reentrant: ['reentrant'],
    attempts: 1000,
    retryDelay: 1,
    methods: {
      exclusive: run,
      reentrant: run,
      stop: (ctx, id: string) => ctx.cancelRun(id),
      edit(ctx, id: string, edit: number) {
        edits[edit](ctx.state)
        ctx.keys.set('credit', 50)
        ctx.notify(id, 'edited', edit)
      },
      stored: ({ state, keys }) => JSON.stringify([state, [...state.byName], keys.list()]),
    },
  })
  return { Program, Peer: peerOf(outside) }
}

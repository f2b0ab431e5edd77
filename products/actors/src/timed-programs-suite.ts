/**
 * Seeded programs in which each thing has one right moment. Every duration is a multiple of `beatMs`, and cancellations and rival
 * calls come between the beats. timeline-suite.ts runs them, also on older releases.
 */

import { day, Random } from '@orbitkv/base'
import type { ActorContext, RunContext, StepContext } from './api/index.ts'

export const beatMs = 100

const state = () => ({ total: 0, lines: [{ sku: 'tea', n: 0 }] })

export type Context = ActorContext<ReturnType<typeof state>> & RunContext

export interface Surroundings {
  /** Records that something happens now, and returns whether it is the first time. */
  note(actor: string, what: string): boolean
  delay(ms: number): Promise<void>
  /** Set once a program has reached its wait for `go`. */
  hasPaused: boolean
  /** Gets each branch that is not awaited at once. Only plain JavaScript has to handle its rejection. */
  detach(branch: Promise<unknown>): void
}

interface Scope {
  readonly ctx: Context
  readonly outside: Surroundings
  readonly random: Random
  readonly name: string
  readonly dialect: Dialect
  /** What the method calls and awaits at its end. */
  readonly late: (() => unknown)[]
}

type Operation = (scope: Scope) => unknown

const peer = timedTypes(undefined as never).peer

function step(scope: Scope, hasEffects: boolean, beats = scope.random.below(3), options = {}): Promise<string> {
  const { ctx, outside, random, name, dialect } = scope
  // Release 0.7.0 reorders the messages of concurrent steps to one receiver.
  const receiver = dialect === '0.7.0' ? name : 'mail'
  const kind = random.pick(['plain', 'once', 'flaky'])
  async function work(attempt?: StepContext): Promise<string> {
    const isFirst = outside.note(ctx.id, `start of ${name}`)
    if (hasEffects) {
      ctx.emit(`in ${name}`)
      ctx.send(peer, `${ctx.id}:${receiver}`).note(name)
      ctx.keys.set(`${name} ${isFirst}`, 1)
      ctx.remind(`${name} ${isFirst}`, { method: 'rival', after: day })
    }
    if (beats > 0) await unlessAborted(outside.delay(beats * beatMs), attempt)
    if (kind === 'flaky' && isFirst) throw new Error('try again')
    return name
  }
  return ctx.step(name, work, { once: kind === 'once', retryDelay: beatMs, ...options })
}

function scopeOf(scope: Scope, index: number): Scope {
  return { ...scope, name: `${scope.name}/${index}`, random: new Random(scope.random.below(2 ** 30)) }
}

function branch(scope: Scope, index: number): Promise<unknown> {
  const own = scopeOf(scope, index)
  return perform(own, dialects[scope.dialect].branches, 1 + own.random.below(2))
}

function ignore(): void {}

/** A cancelled method is told once its steps have settled. */
function unlessAborted(delay: Promise<void>, attempt: StepContext | undefined): Promise<unknown> {
  return Promise.race([delay, new Promise((_, reject) => attempt?.signal.addEventListener('abort', reject))])
}

/** Reads the state before a nested call and writes it afterwards, which loses the changes of any call in between. */
async function around({ ctx, name }: Scope, method: 'work' | 'rest'): Promise<number> {
  const { total } = ctx.state
  await ctx.call(peer, `${ctx.id}:${name}`)[method]()
  ctx.state.total = total + 1
  return total
}

const operations = {
  sleep: ({ ctx, random }) => ctx.sleep(random.below(3) * beatMs),
  timeout: ({ ctx }) => ctx.waitFor('nothing', { timeout: beatMs }),
  step: (scope) => step(scope, false),
  effects: (scope) => step(scope, true),
  count: ({ ctx }) => ++ctx.state.total,
  child: ({ ctx, name, random }) => ctx.call(peer, `${ctx.id}:${name}`)[random.pick(['work', 'rest'] as const)](),
  aroundSteps: (scope) => around(scope, 'work'),
  aroundSleep: (scope) => around(scope, 'rest'),
  async hold({ ctx, name, late }) {
    const [line] = ctx.state.lines
    await ctx.step(name, () => void ctx.state.lines[0].n++)
    late.push(() => typeof line.n)
  },
  all: (scope) => Promise.all([0, 1, 2].map((index) => branch(scope, index))),
  inTime: (scope) => Promise.race([step(scope, !scope.dialect.endsWith('0.6.0')), scope.ctx.sleep(day)]),
  tooLate: (scope) => Promise.race([step(scope, true, scope.dialect === 'present' ? 200 : 4), scope.ctx.sleep(beatMs)]),
  outlasting(scope) {
    const slow = step(scope, true, 2)
    scope.late.push(() => slow)
    return Promise.race([slow, scope.ctx.sleep(beatMs)])
  },
  awaitedLate(scope) {
    const late = branch(scope, 0).finally(() => scope.ctx.step('tidy', () => scope.ctx.emit(`tidy ${scope.name}`)))
    scope.outside.detach(late)
    scope.late.push(() => late)
  },
  /** Two of five jobs run at once, as behind p-limit. A job starts when another ends, whether or not that has failed. */
  queue(scope) {
    const lanes = [Promise.resolve(), Promise.resolve()]
    const jobs = [0, 1, 2, 3, 4].map((index) => {
      const own = scopeOf(scope, index)
      const job = lanes[index % 2].then(() => perform(own, dialects[scope.dialect].branches, 1))
      lanes[index % 2] = job.then(ignore, ignore)
      return job
    })
    return Promise.all(jobs)
  },
  async saga(scope) {
    const undo = scopeOf(scope, 1)
    try {
      return await branch(scope, 0)
    } catch (error) {
      await step(undo, true, 1, { cancellable: false })
      throw error
    }
  },
  neverAwaited({ ctx, outside, name }) {
    const remind = async () => ctx.emit(name, await ctx.sleep(day))
    outside.detach(remind())
  },
} satisfies Record<string, Operation>

type Kinds = readonly (keyof typeof operations)[]

export type Dialect = '0.5.0' | '0.6.0' | 'children of 0.6.0' | '0.7.0' | 'strict 0.8.0' | 'present' | 'strict'

const basic: Kinds = ['sleep', 'timeout', 'step']

const concurrent: Kinds = ['all', 'inTime', 'tooLate', 'outlasting', 'awaitedLate', 'neverAwaited']
const branches: Kinds = [...basic, 'effects', 'effects', 'child', 'inTime', 'tooLate']

const strict = {
  method: ['effects', 'child', 'all', 'all', 'queue', 'saga', 'outlasting', 'awaitedLate'],
  branches: [...basic, 'effects', 'effects', 'child', 'inTime'],
} as const

/** A release's dialect has what that release did right. */
const dialects: Record<Dialect, { readonly method: Kinds; readonly branches: Kinds }> = {
  '0.5.0': { method: [...basic, 'effects', 'count', 'hold', 'aroundSteps'], branches: [] },
  '0.6.0': { method: [...basic, 'effects', 'count', 'hold', 'aroundSleep', 'all', 'inTime'], branches: basic },
  'children of 0.6.0': {
    method: ['effects', 'count', 'hold', 'child', 'aroundSteps', 'aroundSleep', 'all'],
    branches: ['sleep', 'child'],
  },
  '0.7.0': { method: ['effects', 'count', 'hold', 'aroundSteps', 'aroundSleep', ...concurrent], branches },
  present: { method: ['effects', 'count', 'aroundSteps', ...concurrent], branches },
  'strict 0.8.0': strict,
  strict,
}

async function perform(scope: Scope, kinds: Kinds, count: number): Promise<unknown[]> {
  const values: unknown[] = []
  for (let index = 0; index < count; index++) {
    const kind = scope.random.pick(kinds)
    const name = `${scope.name}.${index}${kind}`
    values.push(await operations[kind]({ ...scope, name }))
    scope.ctx.emit(`after ${name}`, scope.ctx.now())
  }
  return values
}

export function timedTypes(outside: Surroundings) {
  async function run(ctx: Context, seed: number, dialect: Dialect): Promise<void> {
    const scope: Scope = { ctx, outside, random: new Random(seed), name: '', dialect, late: [] }
    try {
      const values = await perform(scope, dialects[dialect].method, 3)
      if (dialect !== 'present' && dialect !== 'strict') {
        ctx.emit('paused')
        outside.hasPaused = true
        await Promise.race([ctx.waitFor('go'), ...(dialect !== '0.5.0' ? [ctx.sleep(day)] : [])])
        values.push(await perform({ ...scope, name: 'then' }, dialects[dialect].method, 2))
      }
      for (const late of scope.late) values.push(await late())
      ctx.emit('result', JSON.stringify(values))
    } finally {
      await ctx.step(
        'end',
        () => outside.note(ctx.id, 'end'),
        dialect === 'present' || dialect.startsWith('strict') ? { cancellable: false } : {},
      )
    }
  }
  const methods = {
    run,
    begin: (ctx: Context, ...args: unknown[]): void => ctx.start('run', { args }),
    mark: (ctx: Context): void => ctx.emit('mark'),
    rival(ctx: Context): void {
      ctx.state.total += 100
      ctx.emit(`rival ${ctx.state.total}`)
    },
    visit: (ctx: Context): void => ctx.emit('visit'),
    stored: (ctx: Context): string =>
      JSON.stringify([
        ctx.state,
        ctx.keys
          .list()
          .map(({ key }) => key)
          .sort(),
        ctx
          .reminders()
          .map(({ name }) => name)
          .sort(),
      ]),
  }
  const peerMethods = {
    note: (ctx: Context, name: string): boolean => outside.note(ctx.id.split(':')[0], `message of ${name}`),
    work: (ctx: Context): Promise<void> =>
      ctx.step('work', async (attempt) => {
        const [actor, name] = ctx.id.split(':')
        outside.note(actor, `child ${name}`)
        await unlessAborted(outside.delay(beatMs), attempt)
      }),
    rest: (ctx: Context): Promise<void> => ctx.sleep(beatMs),
  }
  return {
    program: { name: 'timed', state, retryDelay: beatMs, methods },
    peer: { name: 'peer', state, methods: peerMethods },
  }
}

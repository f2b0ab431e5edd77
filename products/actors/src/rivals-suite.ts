/**
 * Seeded programs in which rivals reach one actor's exclusive methods as calls, messages, reminders and started runs, while a shared
 * method reads. The oracle awaits the same functions one after another, as plain JavaScript.
 */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { type ActorContext, type Actors, type ActorType, defineActor, type RunContext } from './api/index.ts'

export interface Stage {
  readonly beatMs: number
  delay(ms: number): Promise<void>
  /** Called at the start of each attempt of a step. */
  onStep(actor: string, name: string): void
}

export interface Rival {
  readonly name: string
  readonly way: 'call' | 'message' | 'reminder' | 'start'
  readonly method: 'pay' | 'refund'
  readonly seed: number
  /** The number of beats since the previous rival's arrival. */
  readonly pause: number
}

const state = () => ({ total: 1, results: [] as [name: string, total: number][] })

type State = ReturnType<typeof state>
type Context = ActorContext<State> & RunContext

export function rivalsOf(seed: number): Rival[] {
  const random = new Random(seed)
  return Array.from({ length: 3 + random.below(4) }, (_, index) => ({
    name: `r${index}`,
    way: random.pick(['call', 'message', 'reminder', 'start'] as const),
    method: random.pick(['pay', 'refund'] as const),
    seed: random.below(2 ** 30),
    pause: random.below(3),
  }))
}

/** Each operation lies between a read and a write of the total, so any overlap changes the result. */
async function work(stage: Stage, ctx: Context, { name, seed }: Rival): Promise<number> {
  const random = new Random(seed)
  for (let left = random.below(4); left >= 0; left--) {
    const ms = (1 + random.below(2)) * stage.beatMs
    const step = (label: string, lengthMs = ms): Promise<void> =>
      ctx.step(label, () => {
        stage.onStep(ctx.id, `${name} ${left} ${label}`)
        return stage.delay(lengthMs)
      })
    const { total } = ctx.state
    const helper = ctx.call(Helper, `${ctx.id} ${name}`)
    // Like a saga, it takes another path if a nested call fails.
    let bonus = 0
    const ask = (): Promise<number> => helper.double(left + 1).catch(() => -1)
    await random.pick<() => unknown>([
      () => undefined,
      () => step('alone'),
      () => ctx.sleep(ms),
      () => ctx.waitFor('nothing', { timeout: ms }),
      () => Promise.all([step('slow', 3 * ms), step('first').then(() => step('second'))]),
      () => helper.rest(ms).catch(() => (bonus = -1)),
      async () => (bonus = await ask()),
      async () => (bonus = await ctx.sleep(ms).then(ask)),
      async () => (bonus = await ctx.step('ask', ask)),
    ])()
    ctx.state.total = (total * 31 + bonus + random.below(1000)) % 1_000_003
    ctx.keys.set('total', ctx.state.total)
  }
  ctx.state.results.push([name, ctx.state.total])
  return ctx.state.total
}

const Helper = defineActor({
  name: 'helper',
  state: () => ({}),
  methods: {
    rest: (ctx, ms: number) => ctx.sleep(ms),
    double: (_, n: number) => 2 * n,
    tell: (ctx, actor: string, rival: Rival): void => Object(ctx.send(receiver, actor))[rival.method](rival),
  },
})

export function rivalTypes(stage: Stage) {
  const Till = defineActor({
    name: 'till',
    state,
    attempts: 1000,
    retryDelay: 1,
    exclusive: ['pay', 'refund'],
    shared: ['read'],
    methods: {
      pay: (ctx, rival: Rival) => work(stage, ctx, rival),
      refund: (ctx, rival: Rival) => work(stage, ctx, rival),
      read: (ctx) => ({ ...ctx.state, copy: ctx.keys.get('total') ?? 1 }),
      start: (ctx, rival: Rival) => ctx.start(rival.name, { method: rival.method, args: [rival] }),
      reminder: (ctx, rival: Rival, after = 0) =>
        ctx.remind(rival.name, { method: rival.method, args: [rival], after }),
    },
  })
  return { Till, Helper }
}

/** Only names the receiver of messages. */
const receiver: ActorType = rivalTypes(undefined as never).Till

/** Returns the final state, and every total on the way. */
export async function runInTurn(
  stage: Stage,
  rivals: readonly Rival[],
  untilArrival?: (rival: Rival) => unknown,
): Promise<{ state: State; totals: number[] }> {
  const totals = [1]
  const ctx = {
    id: 'plain',
    state: state(),
    keys: { set: (_: string, total: number) => totals.push(total) },
    step: async (_: string, step: () => unknown) => step(),
    sleep: stage.delay,
    waitFor: (_: string, { timeout }: { timeout: number }) => stage.delay(timeout),
    call: () => ({ rest: stage.delay, double: async (n: number) => 2 * n }),
  }
  for (const rival of rivals) {
    await untilArrival?.(rival)
    await work(stage, ctx as unknown as Context, rival)
  }
  return { state: ctx.state, totals }
}

export function sendRival(actors: Actors, actor: string, rival: Rival): Promise<unknown> {
  const { way, name, method } = rival
  const options = { idempotencyKey: name }
  if (way === 'message') return actors.call('helper', `${actor} ${name}`, 'tell', [actor, rival], options)
  return actors.call('till', actor, way === 'call' ? method : way, [rival], options)
}

/**
 * Checks that the outcome is that of some order of the rivals, since restarts leave their order of arrival open. `ask` repeats a
 * request that a restart has failed.
 */
export async function compareRivals(
  seed: number,
  { beatMs, delay }: Omit<Stage, 'onStep'>,
  ask: (request: (actors: Actors) => Promise<unknown>) => Promise<unknown>,
): Promise<void> {
  const actor = `seed ${seed}`
  const rivals = rivalsOf(seed)
  const reads: (State & { copy: number })[] = []
  async function watch(): Promise<void> {
    while ((reads.at(-1)?.results.length ?? 0) < rivals.length) {
      assert.ok(reads.length < 400, `${actor} does not end`)
      await delay(beatMs + reads.length)
      reads.push(Object(await ask((actors) => actors.call('till', actor, 'read'))))
    }
  }
  let beats = 0
  const sent = rivals.map(async (rival) => {
    beats += rival.pause
    await delay(beats * beatMs)
    return ask((actors) => sendRival(actors, actor, rival))
  })
  const [replies] = await Promise.all([Promise.all(sent), watch()])
  const { total, results } = reads.at(-1)!
  const rankOf = ({ name }: Rival): number => results.findIndex(([ended]) => ended === name)
  const order = rivals.toSorted((a, b) => rankOf(a) - rankOf(b))
  const expected = await runInTurn({ beatMs, delay: async () => {}, onStep() {} }, order)
  assert.deepEqual({ actor, total, results }, { actor, ...expected.state })
  for (const [index, rival] of rivals.entries()) {
    if (rival.way === 'call') assert.equal(replies[index], results[rankOf(rival)][1], actor)
  }
  let position = 0
  for (const read of reads) {
    position = expected.totals.indexOf(read.total, position)
    assert.ok(position >= 0 && read.copy === read.total, `${actor}: each read is one state, and none goes back`)
  }
}

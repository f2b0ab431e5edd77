/**
 * Seeded programs without any option, in which calls, messages, reminders and started runs overlap, fail, are cancelled and are retried.
 * The oracle runs the same function as plain JavaScript, one method at a time and each up to its next wait, in the order that the
 * actor has logged. It must arrive at the same state, and at the same outside effects in the same order.
 */

import assert from 'node:assert/strict'
import { hasCode, Random } from '@orbitkv/base'
import {
  type ActorContext,
  type ActorsWithRuns,
  type ActorType,
  defineActor,
  type RunContext,
  type RunSummary,
  TerminalError,
} from './api/index.ts'

export interface Services {
  delay(ms: number): Promise<void>
  record(actor: string, effect: string): void
  effectsOf(actor: string): string[]
}

export type Ask = <Reply>(request: (actors: ActorsWithRuns) => Promise<Reply>) => Promise<Reply>

const operations = ['step', 'step', 'steps', 'call', 'child', 'sleep', 'wait', 'failing'] as const
const beatMs = 10
const state = () => ({ total: 1, log: [] as [name: string, position: number, event?: 'undone' | 'ended'][] })

type Context = ActorContext<ReturnType<typeof state>> & RunContext

interface Task {
  readonly name: string
  readonly way: 'call' | 'message' | 'remind' | 'start'
  readonly method: 'pay' | 'refund' | 'add'
  readonly plan: readonly (typeof operations)[number][]
  readonly delayMs: number
}

/** A method that has committed nothing begins again after a crash, and its child with it. So a child comes after the first commit. */
function planOf(random: Random): Task['plan'] {
  const plan = Array.from({ length: 1 + random.below(4) }, () => random.pick(operations))
  return plan.find((operation) => operation !== 'call') === 'child' ? ['step', ...plan] : plan
}

function tasksOf(random: Random): Task[] {
  return Array.from({ length: 3 + random.below(4) }, (_, index) => ({
    name: `t${index}`,
    way: random.pick(['call', 'call', 'message', 'remind', 'start'] as const),
    method: random.pick(['pay', 'pay', 'refund', 'add'] as const),
    plan: planOf(random),
    delayMs: random.below(5 * beatMs),
  }))
}

function add({ state }: Context, { name }: Task): void {
  state.log.push([name, 0, 'ended'])
  state.total += 1000
}

/** It reads the total when it begins or wakes, and relies on that until its next wait. */
async function work(
  ctx: Context,
  { name, plan }: Task,
  act: (effect: string, fails?: boolean) => Promise<void>,
): Promise<void> {
  let { total } = ctx.state
  let position = 0
  try {
    for (; position < plan.length; position++) {
      const operation = plan[position]
      const effect = `${name} ${position} saw ${total}`
      const step = (): Promise<void> => ctx.step(operation, () => act(effect, operation === 'failing'))
      const clerk = ctx.call(clerkType, `${ctx.id}/${name}`) as Record<string, (...args: unknown[]) => Promise<unknown>>
      ctx.state.log.push([name, position])
      if (operation === 'sleep' || operation === 'wait') {
        await (operation === 'sleep' ? ctx.sleep(2 * beatMs) : ctx.waitFor('nothing', { timeout: beatMs }))
        total = ctx.state.total
      } else if (operation === 'steps') await Promise.all([step(), step()])
      else if (operation === 'call') await clerk.echo()
      else await (operation === 'child' ? clerk.work(ctx.id, effect) : step())
      ctx.state.total = total = (31 * total + position + 1) % 1_000_003
    }
    ctx.state.log.push([name, position, 'ended'])
  } catch (error) {
    if (!hasCode(error, 'actors.run_cancelled')) throw error
    ctx.state.log.push([name, position, 'undone'])
    await ctx.step('undo', () => act(`${name} undone`), { cancellable: false })
  }
}

export function serialTypes(services: Omit<Services, 'effectsOf'>): { Ledger: ActorType; Clerk: ActorType } {
  const failed = new Set<string>()
  const actOn =
    (actor: string) =>
    async (effect: string, fails = false) => {
      if (fails && !failed.has(actor + effect)) {
        failed.add(actor + effect)
        throw new TerminalError('the service is down')
      }
      services.record(actor, effect)
      await services.delay(beatMs)
    }
  const Ledger: ActorType = defineActor({
    name: 'ledger',
    state,
    methods: {
      pay: async (ctx, task: Task) => work(ctx, task, actOn(ctx.id)),
      refund: (ctx, task: Task) => work(ctx, task, actOn(ctx.id)),
      add,
      start: (ctx, task: Task) => ctx.start(task.name, { method: task.method, args: [task] }),
      remind: (ctx, task: Task) => ctx.remind(task.name, { method: task.method, args: [task], after: 0 }),
      cancel(ctx, index: number) {
        const runs = ctx.runs()
        if (runs.length > 0) ctx.cancelRun(runs[index % runs.length].id)
      },
      read: (ctx) => ({ ...ctx.state, runs: ctx.runs() }),
    },
  })
  const Clerk = defineActor({
    name: 'clerk',
    state: () => ({}),
    methods: {
      echo: () => true,
      work: async (ctx, actor: string, effect: string) => ctx.step('work', () => actOn(actor)(effect)),
      message: (ctx, actor: string, task: Task): void => Object(ctx.send(Ledger, actor))[task.method](task),
    },
  })
  return { Ledger, Clerk }
}

/** Only names the callee. */
const clerkType = serialTypes(undefined as never).Clerk

/** Returns the state and effects of the plain program, and the effects that a cancellation may have come before. */
async function runSerially(tasks: readonly Task[], log: Context['state']['log']) {
  const plain = { state: state(), effects: [] as string[], optional: new Set<string>() }
  const resumptions = new Map<string, () => void>()
  /** The methods whose calls, messages and reminders must wait for an unfinished run. */
  const asleep = new Map<string, Task>()
  let onPause = (): void => {}
  function begin(task: Task): void {
    const { name, method, way } = task
    assert.ok(
      way === 'start' || [...asleep.values()].every((other) => other.method !== method),
      `${name} overlaps its method`,
    )
    const isCancelled = (): boolean => {
      const [, position, event] = plain.state.log.findLast(([one]) => one === name)!
      return event === undefined && log.some((entry) => String(entry) === String([name, position, 'undone']))
    }
    const goOn = (): void => {
      if (isCancelled()) throw Object.assign(new Error('cancelled'), { code: 'actors.run_cancelled' })
    }
    const pause = (): Promise<void> =>
      new Promise((resume) => {
        resumptions.set(name, resume)
        onPause()
      })
    const sleep = async (): Promise<void> => {
      asleep.set(name, task)
      await pause().finally(() => asleep.delete(name))
      goOn()
    }
    const act = async (effect: string, fails = false): Promise<void> => {
      const { length } = plain.state.log
      if (fails) await pause()
      assert.ok(isCancelled() || plain.state.log.length === length, `${name} was retried after a change of the state`)
      plain.effects.push(effect)
      if (isCancelled()) plain.optional.add(effect)
      goOn()
    }
    const clerk = { echo: async () => goOn(), work: (_: string, effect: string) => act(effect) }
    const ctx = {
      state: plain.state,
      sleep,
      waitFor: sleep,
      call: () => clerk,
      step: (_: string, step: () => unknown) => step(),
    }
    endings.set(name, Promise.resolve(method === 'add' ? add(ctx as never, task) : work(ctx as never, task, act)))
  }
  const endings = new Map<string, Promise<void>>()
  while (plain.state.log.length < log.length) {
    const [name] = log[plain.state.log.length]
    const paused = new Promise<void>((resolve) => (onPause = resolve))
    const resume = resumptions.get(name)
    assert.ok(resumptions.delete(name) || !endings.has(name), `${name} did not run up to its next wait in one piece`)
    if (resume === undefined) begin(tasks.find((task) => task.name === name)!)
    else resume()
    await Promise.race([paused, endings.get(name)])
  }
  return plain
}

/** `ask` repeats a request that a restart has failed. */
export async function compareSerially(
  seed: number,
  { delay, effectsOf }: Omit<Services, 'record'>,
  ask: Ask,
): Promise<void> {
  const actor = `seed ${seed}`
  const random = new Random(seed)
  const tasks = tasksOf(random)
  const call = (method: string, argument: unknown, idempotencyKey: string): Promise<unknown> =>
    ask((actors) => actors.call('ledger', actor, method, [argument], { idempotencyKey }))
  const sent = tasks.map(async (task) => {
    const { way, name, method } = task
    await delay(task.delayMs)
    if (way === 'message')
      await ask((actors) => actors.call('clerk', actor + name, 'message', [actor, task], { idempotencyKey: name }))
    else
      await call(way === 'call' ? method : way, task, name).catch((error) =>
        assert.match(error.code, /step_failed|run_cancelled/),
      )
  })
  const cancellations = Array.from({ length: random.below(3) }, (_, index) => {
    const victim = random.below(6)
    return delay(random.below(12 * beatMs)).then(() => call('cancel', victim, `cancel-${index}`))
  })
  let isSent = false
  async function watch(): Promise<Context['state']> {
    for (let polls = 0; ; polls++) {
      assert.ok(polls < 400, `${actor} does not end`)
      await delay(2 * beatMs + polls)
      const wasSent = isSent
      const { runs, ...read } = (await ask((actors) => actors.call('ledger', actor, 'read'))) as Context['state'] & {
        runs: RunSummary[]
      }
      let isOver = wasSent && tasks.every(({ name, way }) => way === 'start' || read.log.some(([one]) => one === name))
      for (const { id, status } of runs) {
        const retry = (): Promise<boolean> => ask((actors) => actors.runs.retry({ type: 'ledger', actor, id }))
        const isRefused = status === 'failed' && (await retry().catch((error) => error.code)) === 'actors.stale_retry'
        isOver &&= isRefused
      }
      if (isOver) return read
    }
  }
  const [actual] = await Promise.all([watch(), Promise.all([...sent, ...cancellations]).then(() => (isSent = true))])
  const plain = await runSerially(tasks, actual.log)
  const effects = [...new Set(effectsOf(actor))]
  const expected = [...new Set(plain.effects)].filter((one) => effects.includes(one) || !plain.optional.has(one))
  assert.deepEqual({ actor, ...actual, effects }, { actor, ...plain.state, effects: expected })
}

const cartState = () => ({ items: [] as number[], quantity: 0, isCancelled: false })
type Cart = { readonly state: ReturnType<typeof cartState> }

/** Whether each of these changes anything depends on the calls before it. */
const edits = {
  add: ({ state }: Cart, item: number) => state.items.push(item),
  remove: ({ state }: Cart, item: number) =>
    state.items.includes(item) && state.items.splice(state.items.indexOf(item), 1),
  setQuantity: ({ state }: Cart, quantity: number) => (state.quantity = quantity),
  count: ({ state }: Cart) => state.items.length,
}

export function cartType({ delay, record }: Omit<Services, 'effectsOf'>): ActorType {
  return defineActor({
    name: 'cart',
    state: cartState,
    methods: {
      ...edits,
      read: (ctx) => ctx.state,
      place: (ctx, steps: number) => ctx.start('pay', { args: [steps] }),
      cancel(ctx) {
        ctx.state.isCancelled = true
        ctx.cancelRun('pay')
      },
      async pay(ctx, steps: number) {
        try {
          for (let step = 0; step < steps; step++) await ctx.step('charge', () => delay(10 * beatMs))
          record(ctx.id, 'paid')
        } catch {
          record(ctx.id, 'refunded')
        }
      },
    },
  })
}

/**
 * One client makes synchronous calls during a run's steps, and awaits none before the next. The oracle makes them in that order on a plain
 * object. The run is unfinished at each call, so a second start is refused, and a cancellation either reaches it or fails.
 */
export async function compareBurst(
  seed: number,
  { delay, effectsOf }: Omit<Services, 'record'>,
  actors: ActorsWithRuns,
): Promise<void> {
  const actor = `seed ${seed}`
  const random = new Random(seed)
  const steps = 1 + random.below(3)
  const call = (method: string, argument?: number): Promise<unknown> =>
    actors.call('cart', actor, method, [argument ?? 0]).catch((error) => error.code)
  await call('place', steps)
  await delay((10 * random.below(steps) + 5) * beatMs)
  const plain = { state: cartState() }
  const calls = Array.from({ length: 2 + random.below(8) }, () => {
    const method = random.pick(['add', 'remove', 'setQuantity', 'count', 'place'] as const)
    const argument = random.below(2)
    return [call(method, argument), method === 'place' ? 'actors.run_exists' : edits[method](plain, argument)]
  })
  const cancellation = await (random.below(2) === 0 ? call('cancel') : 'none')
  for (const [result, expected] of calls) assert.deepEqual(await result, expected)
  await delay(10 * (steps + 2) * beatMs)
  plain.state.isCancelled = cancellation !== 'none' && cancellation !== 'actors.cancel_too_late'
  assert.deepEqual(
    [await call('read'), effectsOf(actor)],
    [plain.state, [plain.state.isCancelled ? 'refunded' : 'paid']],
  )
}

/** Runs: steps, sleeps, signals, cancellation, failures, changed code, and their output. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { type ActorContext, type OutputInfo, type RunContext, TerminalError } from './api/index.ts'
import { keyspaces } from './storage/keys.ts'
import { Counter, gate, outcomeOf, type Script, type State, scripted, take, World } from './world-suite.ts'

const job = { type: 's', actor: 'a', id: 'job' }
const hang = () => new Promise<never>(() => {})
const starting =
  (index: number): Script =>
  (ctx) =>
    ctx.start('job', { method: 'run', args: [index] })

test('a run keeps its steps through days of sleep and restarts, changes things once, and leaves nothing', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const done: string[] = []
  const order = script(async (ctx) => {
    if (ctx.state.n > 0) return 'repeated'
    ctx.state.n++
    const total = await ctx.call(Counter, 'c').add(1)
    const receipt = await ctx.step('pay', () => {
      ctx.state.n += 10
      ctx.emit('paid')
      return Uint8Array.of(done.push('pay'))
    })
    ctx.send(Counter, 'm').add(1)
    await ctx.sleep(40 * day)
    const answer = await ctx.waitFor('approval')
    await ctx.step('ship', () => done.push('ship'))
    ctx.state.n += 100
    return [total, receipt[0], answer, await ctx.waitFor('never', { timeout: 500 })].join()
  })
  let actors = await world.open([type, Counter], { idleTimeout: 500 })
  const call = () => outcomeOf(actors.get(type, 'a', { idempotencyKey: 'k' }).run(order))
  const first = call()
  await world.pass(1000)
  const { lease, details } = await actors.inspect(type, 'a')
  const [{ id, status, step }] = details!.runs!
  assert.deepEqual([lease, status, step?.kind], [undefined, 'waiting', 'sleep'])
  await actors.get(type, 'a').other(script((ctx) => (ctx.state.n += 1000)))
  actors = await world.downtime(41 * day, [type, Counter])
  assert.equal(await first, 'routing.outcome_unknown')
  const second = call()
  await world.pass(100)
  await actors.get(type, 'a').other(script((ctx) => ctx.notify(ctx.runs()[0].id, 'approval', 'yes')))
  await world.pass(1000)
  assert.deepEqual([await second, await call(), done], ['1,1,yes,', '1,1,yes,', ['pay', 'ship']])
  const counters = (await actors.query(Counter)).actors.map(({ value }) => value.n)
  assert.deepEqual([(await actors.inspect(type, 'a')).state, counters], [{ n: 1111 }, [1, 1]])
  const { runs, steps, observations, signals, timers, events } = keyspaces
  const counts = [runs, steps, observations, signals, timers, events].map((one) => actors.store.owner.count(one))
  assert.deepEqual([counts, await actors.runs.get({ ...job, id })], [[0, 0, 0, 0, 0, 1], undefined])
})

test('a failing step is retried with one key and no changes, and its last failure can be compensated', async (t) => {
  const { type, script } = scripted({ attempts: 3 })
  const world = new World(t)
  const actors = await world.open([type, Counter])
  const keys: string[] = []
  const result = actors.get(type, 'a').run(
    script(async (ctx) => {
      const failure = await ctx
        .step('ship', async ({ key }) => {
          ctx.state.n++
          keys.push(key)
          await ctx.call(Counter, 'c').add(1)
          throw Object.assign(new Error('no lorry'), { code: 'lorry' })
        })
        .catch((error) => `${error.code} ${error.details.code}`)
      await ctx.step('refund', ({ key }) => keys.push(key) && ctx.call(Counter, 'c').add(1))
      return failure
    }),
  )
  await world.pass(1000)
  assert.deepEqual([await result, keys.length, new Set(keys).size], ['actors.step_failed lorry', 4, 2])
  assert.deepEqual([(await actors.inspect(type, 'a')).state, await actors.get(Counter, 'c').read()], [{ n: 0 }, 2])
})

test('an interrupted step runs again, unless it is marked once; then the run fails until it is retried', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type])
  const starts: string[] = []
  const hangOnce = (name: string) => (starts[starts.push(name) - 2] === name ? name : hang())
  const payout = script(async (ctx) => {
    await ctx.step('quote', () => hangOnce('quote'))
    await ctx.step('pay', () => hangOnce('pay'), { once: true })
    ctx.state.n++
  })
  await actors.get(type, 'a').run(script(starting(payout)))
  for (let kills = 0; kills < 3; kills++) {
    await world.pass(300)
    changeLeader()
  }
  await world.pass(1000)
  const run = await actors.runs.get(job)
  assert.deepEqual(
    [starts, run?.status, run?.steps.map(({ status }) => status)],
    [['quote', 'quote', 'pay'], 'failed', ['done', 'failed']],
  )
  const { letters } = await actors.deadLetters.list()
  assert.match(`${letters[0].source}: ${letters[0].error.message}`, /^run job: step pay .* interrupted/)
  await assert.rejects(actors.deadLetters.resend(letters[0]), { code: 'actors.stale_retry', message: /at most once/ })
  assert.equal(await actors.runs.retry(job, { force: true }), true)
  await world.pass(100)
  const { state, deadLetters } = await actors.inspect(type, 'a')
  assert.deepEqual([state, deadLetters, starts.length], [{ n: 1 }, [], 4])
})

test('a cancellation reaches a step, a wait, a caller and a plain reminder, and lets the run compensate', async (t) => {
  const { type, script } = scripted({ reentrant: true })
  const world = new World(t)
  const actors = await world.open([type])
  const log: string[] = []
  const hanging = (ctx: ActorContext<State> & RunContext) => {
    ctx.signal.addEventListener('abort', () => log.push(`${ctx.id} aborted`))
    return ctx.wait(hang())
  }
  const saga = script(async (ctx) => {
    try {
      await (ctx.id === 'a' ? ctx.step('work', () => hanging(ctx)) : ctx.sleep(day))
    } finally {
      await ctx.step('undo', () => log.push(`${ctx.id} undone`), { cancellable: false })
    }
  })
  const stop = new AbortController()
  await actors.get(type, 'a').run(script(starting(saga)))
  const calls = ['b', 'c'].map((id) =>
    outcomeOf(actors.get(type, id, id === 'c' ? { signal: stop.signal } : {}).run(saga)),
  )
  const plain = script(hanging)
  await actors.get(type, 'd').other(script((ctx) => ctx.remind('run', { after: 0, args: [plain] })))
  await world.pass(200)
  await actors.get(type, 'a').other(script((ctx) => ctx.cancelRun('job')))
  const details = async (id: string) => (await actors.inspect(type, id)).details!
  assert.equal(await actors.runs.cancel({ ...job, actor: 'b', id: (await details('b')).runs![0].id }), true)
  stop.abort('stopped')
  assert.equal(await actors.runs.cancel({ ...job, actor: 'd', id: (await details('d')).running[0].run! }), true)
  await world.pass(500)
  assert.deepEqual(await Promise.all(calls), ['actors.run_cancelled', 'stopped'])
  assert.deepEqual(log.sort(), ['a aborted', 'a undone', 'b undone', 'c undone', 'd aborted'])
  const { letters } = await actors.deadLetters.list()
  assert.deepEqual([letters.map(({ actor }) => actor), actors.store.owner.count(keyspaces.runs)], [['d'], 0])
  assert.equal(await actors.runs.cancel(job), false)
})

test('code with other steps stops a waiting run, which goes on with its old version after a correction', async (t) => {
  const { type } = scripted()
  const world = new World(t)
  const done: string[] = []
  const withSteps = (names: (ctx: ActorContext<State> & RunContext) => string[], more = {}) => {
    async function run(ctx: ActorContext<State> & RunContext) {
      for (const name of names(ctx)) await ctx.step(name, () => done.push(name))
      ctx.state.value = await ctx.waitFor('go')
    }
    return { ...type, methods: { run, other: starting(0) }, ...more } as never as typeof type
  }
  const second = { version: 2, migrations: { 2: (old: State) => ({ n: old.n + 5 }) } }
  const { actors, deploy } = await world.host([withSteps(() => ['pay'])])
  await actors.get(type, 'a').other(0)
  await world.pass(100)
  deploy([withSteps(() => ['check', 'pay'], second)])
  await actors.runs.signal(job, 'go', 7)
  await world.pass(200)
  assert.match((await actors.runs.get(job))!.error!, /recorded step pay, but its code now reaches step check/)
  deploy([withSteps((ctx) => (ctx.run.version < 2 ? ['pay'] : ['check', 'pay']), second)])
  assert.deepEqual([await actors.runs.retry(job), await actors.runs.retry(job)], [true, false])
  await world.pass(200)
  assert.deepEqual([done, (await actors.inspect(type, 'a')).state], [['pay'], { n: 5, value: 7 }])
})

test('parts of the state that a run holds stay current, or refuse a change', async (t) => {
  type Part = { id?: number; n: number }
  const { type, script } = scripted({ state: () => ({ n: 0, value: { list: [{ id: 1, n: 0 }, { n: 0 }] } }) })
  const listOf = (ctx: ActorContext<State> & RunContext) => (ctx.state.value as { list: Part[] }).list
  const world = new World(t)
  const actors = await world.open([type])
  const result = actors.get(type, 'a').run(
    script(async (ctx) => {
      const list = listOf(ctx)
      const [named, unnamed] = list
      await ctx.sleep(500)
      list.push({ n: await ctx.step('count', () => 9) })
      named.n++
      assert.throws(() => unnamed.n++, TypeError)
    }),
  )
  await world.pass(100)
  await actors.get(type, 'a').other(script((ctx) => listOf(ctx).map((part) => (part.n += 10))))
  await world.pass(1000)
  await result
  assert.deepEqual((await actors.inspect(type, 'a')).state, {
    n: 0,
    value: { list: [{ id: 1, n: 11 }, { n: 10 }, { n: 9 }] },
  })
})

test('slips in the use of runs fail with their cause, and a failed run is deleted after 30 days', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  let actors = await world.open([type])
  let works = 0
  const slips: [Script, RegExp][] = [
    [(ctx) => ctx.step('outer', () => ctx.sleep(1)), /step outer .* outside any step/],
    [(ctx) => void ctx.sleep(1), /awaited before the method returns/],
    [(ctx) => ctx.sleep(Number.NaN), /a duration must be/],
    [(ctx) => ctx.step('fetch', () => new Response(`${works++}`)), /cannot be stored as JSON/],
    [(ctx) => ctx.step('stop', () => Promise.reject(new TerminalError(`refused ${works++}`))), /refused/],
    [(ctx) => ctx.notify('absent', 'go'), /has no run absent/],
    [(ctx) => [ctx.start('run'), ctx.start('run')].length, /has an unfinished run/],
  ]
  const messages = slips.map(([slip], id) => actors.call(type, `${id}`, 'run', [script(slip)]).catch(String))
  await world.pass(1000)
  for (const [index, [, message]] of slips.entries()) assert.match(String(await messages[index]), message)
  assert.deepEqual([works, actors.store.owner.count(keyspaces.runs), world.errors.length], [2, 3, 3])
  actors = await world.downtime(30 * day, [type])
  assert.deepEqual(
    [keyspaces.runs, keyspaces.steps, keyspaces.timers].map((one) => actors.store.owner.count(one)),
    [0, 0, 0],
  )
})

test('a message and a reminder become runs once, early signals are kept, and a deletion ends the runs', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type])
  const twice = script(async (ctx) => {
    await ctx.sleep(300)
    const values = [await ctx.waitFor<number>('n'), await ctx.waitFor<number>('n')]
    ctx.state.n += values[0]! - values[1]!
  })
  const caller = outcomeOf(actors.get(type, 'gone', { idempotencyKey: 'k' }).run(twice))
  await actors
    .get(type, 'a')
    .other(script((ctx) => [ctx.send(type, 'a').run(twice), ctx.remind('other', { after: 0, args: [twice] })].length))
  await world.pass(100)
  await actors.delete(type, 'gone')
  await actors
    .get(type, 'a')
    .other(script((ctx) => ctx.runs().map(({ id }) => [5, 2].map((n) => ctx.notify(id, 'n', n)).length)))
  await world.pass(1000)
  const { state, reminders, outbox } = await actors.inspect(type, 'a')
  assert.deepEqual([state, reminders, outbox, await caller], [{ n: 6 }, [], 0, 'actors.run_cancelled'])
  assert.equal(actors.store.owner.count(keyspaces.runs), 0)
})

test('output resumes by its mark, starts over for a new tab, and names each attempt of a step', async (t) => {
  const { type, script } = scripted({ timeout: day })
  const world = new World(t)
  const { actors } = await world.host([type])
  const gates = [gate(), gate()]
  let attempts = 0
  const answer = script(async (ctx) => {
    ctx.stream('before')
    await ctx.step('answer', async () => {
      for (const word of 'ab') ctx.stream(word)
      await gates[attempts].opened
      ctx.stream('c')
      if (attempts++ === 0) throw new Error('the model hung up')
    })
    ctx.emit('done')
  })
  const follow = (outputFrom: string) =>
    actors.events(type, 'a', undefined, t.signal, { wantsOutput: true, outputFrom })
  const [{ mark: opening }] = await take(follow('now'), 1)
  await actors.get(type, 'a').run(script(starting(answer)))
  await world.pass(100)
  const resumed = (await take(follow(opening!), 3)).slice(1)
  await world.clock.advanceAwaiting(70_000)
  const seen: [unknown, OutputInfo][] = []
  const tab = take(actors.subscribe(type, 'a', { outputFrom: 'start', onOutput: (...chunk) => seen.push(chunk) }), 1)
  resumed.push((await take(follow(resumed[1].mark!), 2))[1])
  assert.deepEqual(
    resumed.map(({ output }) => output?.data),
    ['before', 'a', 'b'],
  )
  for (const { open } of gates) open()
  await world.pass(1000)
  await tab
  assert.equal(seen.map(([word, { index }]) => `${word}${index}`).join(' '), 'a0 b1 c2 a0 b1 c2')
  assert.deepEqual(
    [new Set(seen.map(([, { attempt }]) => attempt)).size, seen[0][1].step, seen[0][1].call],
    [2, 'answer', 'job'],
  )
})

test('a step whose work has succeeded is not repeated because the state cannot be stored', async (t) => {
  const { type, script } = scripted({ attempts: 3 })
  const world = new World(t)
  const actors = await world.open([type])
  let charges = 0
  const pay = script((ctx) => ctx.step('pay', () => void Object.assign(ctx.state, { receipt: () => {}, n: ++charges })))
  const outcome = outcomeOf(actors.get(type, 'a').run(pay))
  await world.pass(1000)
  assert.deepEqual([await outcome, charges], ['actors.step_failed', 1])
})

test('a sleep until a deadline is replayed after it, and a duration that is not a number is refused', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type])
  const deadline = world.clock.now() + 200
  const scripts: Script[] = [
    (ctx) => ctx.sleep(deadline - ctx.now()).then(() => ctx.sleep(100).then(() => 'woken')),
    ...[Number.NaN, undefined, new Date(deadline)].map(
      (ms): Script =>
        (ctx) =>
          ctx.sleep(ms as number),
    ),
    ...[100, { timeout: null }].map(
      (options): Script =>
        (ctx) =>
          ctx.waitFor('approval', options as never),
    ),
  ]
  const outcomes = scripts.map((one) => outcomeOf(actors.get(type, 'a').run(script(one))))
  await world.pass(1000)
  assert.deepEqual(await actors.get(type, 'a').other(script((ctx) => ctx.runs())), [])
  assert.deepEqual(await Promise.all(outcomes), ['woken', ...Array(5).fill('actors.bad_argument')])
})

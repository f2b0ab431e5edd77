/** What generated programs leave out: races, the policies of steps, refusals, the cost of a replay, and journals of format 4. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { TerminalError } from './api/index.ts'
import { hang, job, runWorld } from './run-suite.ts'
import { keyspaces } from './storage/keys.ts'
import { Counter, type Script, scripted, World } from './world-suite.ts'

test('a race goes to what was due first, also beside a step and after downtime', async (t) => {
  const { world, start, runs, outcome, restart } = await runWorld(t)
  const signals: AbortSignal[] = []
  await start(async (ctx) => {
    const after = (ms: number) => ctx.sleep(ms).then(() => ms)
    const first = await Promise.race([after(2 * day), after(day), ctx.waitFor('never')])
    const slow = ctx.step('slow', ({ signal }) => signals.push(signal) && hang())
    return [first, await Promise.race([slow, after(100)]), await Promise.race([slow, ctx.waitFor('stop')])]
  })
  await restart(3 * day)
  await world.pass(200)
  await runs().signal(job, 'stop', 'stopped')
  assert.deepEqual([await outcome(), signals.map(({ aborted }) => aborted)], [[day, 100, 'stopped'], [true]])
})

test('a wait that has lost a race takes no signal, unless it is awaited again', async (t) => {
  const { world, start, runs, outcome } = await runWorld(t)
  await start(async (ctx) => {
    const seen: unknown[] = []
    const stop = ctx.waitFor('stop')
    while (seen.at(-1) !== 'stop') {
      seen.push(await Promise.race([stop, ctx.waitFor('a'), ctx.waitFor('b').then(String)]))
      await ctx.sleep(100)
    }
    return seen.join()
  })
  for (const name of ['a', 'b', 'b', 'a', 'stop'])
    await runs()
      .signal(job, name, name)
      .then(() => world.pass(10))
  assert.deepEqual([await outcome(1000), world.errors], ['a,b,b,a,stop', []])
})

test('a step has its own timeout and delay, which do not disturb the steps beside it', async (t) => {
  const { world, start, outcome } = await runWorld(t, { timeout: 200 })
  const starts: number[] = []
  let slowStarts = 0
  await start(async (ctx) => {
    const slow = () => ctx.step('slow', () => world.clock.sleep(++slowStarts && 1500), { timeout: 2000 })
    const options = { timeout: 100, attempts: 2, retryDelay: 700 }
    const stuck = ctx.step('stuck', () => starts.push(world.clock.now()) && hang(), options)
    const [code] = await Promise.all([stuck.catch((error) => error.details.code), slow()])
    await slow()
    return code
  })
  assert.deepEqual([await outcome(4000), slowStarts, starts.length], ['actors.deadline_exceeded', 2, 2])
  assert.ok(starts[1] - starts[0] >= 800)
})

test('a run that fails lets its other steps end, so that its retry does not repeat them', async (t) => {
  const { world, start, runs, outcome, state } = await runWorld(t)
  const starts: string[] = []
  await start(async (ctx) => {
    try {
      return await Promise.all([
        ctx.step('quick', () => (starts.push('quick') > 1 ? 0 : Promise.reject(new TerminalError('no')))),
        ctx.step('slow', () => world.clock.sleep(100 * starts.push('slow')).then(() => ++ctx.state.n)),
      ])
    } finally {
      ctx.state.n += 10
    }
  })
  assert.match(String(await outcome()), /step quick of s\/a failed: no/)
  await runs().retry(job)
  assert.deepEqual([await outcome(), starts, await state()], [[0, 1], ['quick', 'slow', 'quick'], { n: 11 }])
})

test('what cannot be kept exactly fails with its cause', async (t) => {
  const state = () => ({ n: 0, value: { list: [{ n: 0 }], map: new Map() } })
  const { world, start, call, outcome } = await runWorld(t, { state, codec: 'superjson' })
  const holding =
    (use: (element: { n: number }, map: Map<number, number>) => unknown): Script =>
    (ctx) => {
      const { list, map } = Object(ctx.state.value)
      const [element] = list
      return ctx.sleep(100).then(() => use(element, map))
    }
  const slips: [Script, RegExp][] = [
    [holding((element) => element.n), /look it up in ctx.state again/],
    [holding((_, map) => map.set(1, 1).size), /look it up in ctx.state again/],
    [
      (ctx) => Promise.all([ctx.step('a', hang), ctx.step('b', () => Promise.reject(ctx.state.n++))]),
      /step b .* made changes and then failed beside other steps/,
    ],
    [
      (ctx) => Promise.all([ctx.step('a', hang), ctx.step('b', hang), world.clock.sleep(1).then(() => ctx.sleep(1))]),
      /await that promise in a step/,
    ],
  ]
  for (const [index, [slip, message]] of slips.entries()) {
    await start(slip, `${index}`)
    const change = call((ctx) => (ctx.state.value = { list: [{ n: 1 }] }), `${index}`)
    assert.match(String(await outcome(500, `${index}`)), message)
    await change
  }
})

test('an object from ctx that a step adds to the state stays that object', async (t) => {
  const value = () => ({ list: [] as unknown[], map: new Map() })
  const { world, start, runs, outcome, state } = await runWorld(t, {
    state: () => ({ value: value() }),
    codec: 'superjson',
  })
  await start(async (ctx) => {
    const { list, map } = ctx.state.value as ReturnType<typeof value>
    const order = await ctx.step('fetch', () => ({ n: 0, lines: [{ n: 0 }] }))
    const [line] = order.lines
    const note = Object(await ctx.waitFor('note'))
    await ctx.step('save', () => list.push({ order }) + order.n++)
    await ctx.step('file', () => map.set(1, note).size)
    await ctx.sleep(100)
    for (const held of [order, line, note]) held.n += 10
  })
  await world.pass(10)
  await runs().signal(job, 'note', { n: 5 })
  assert.equal(await outcome(), undefined)
  assert.deepEqual(await state(), {
    value: { list: [{ order: { n: 11, lines: [{ n: 10 }] } }], map: [[1, { n: 15 }]] },
  })
})

test('an outside promise after a race of async functions fails the run instead of stalling it', async (t) => {
  const { world, start, runs, outcome } = await runWorld(t)
  let isInStep = false
  await start(async (ctx) => {
    const approval = async () => await ctx.waitFor('never')
    const outside = () => world.clock.sleep(50)
    await Promise.race([approval(), ctx.sleep(10)])
    await (isInStep ? ctx.step('outside', outside) : outside())
    await ctx.sleep(10)
    return 'late'
  })
  assert.match(String(await outcome()), /await that promise in a step/)
  isInStep = true
  await runs().retry(job)
  assert.equal(await outcome(), 'late')
})

test('an interrupted run does not repeat a nested call with other arguments, unless it is retried', async (t) => {
  const { type, script } = scripted({ reentrant: true })
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type, Counter])
  const call = (code: Script) => actors.get(type, 'a').run(script(code))
  const charge: Script = async (ctx) => {
    await ctx.sleep(1)
    await ctx.call(Counter, 'c').add(ctx.state.n + 1)
    await ctx.wait(world.clock.sleep(200))
  }
  await call((ctx) => ctx.start('job', { method: 'run', args: [script(charge)] }))
  await world.pass(100)
  await call((ctx) => (ctx.state.n = 10))
  changeLeader()
  await world.pass(3000)
  assert.equal(await actors.get(Counter, 'c').read(), 1)
  assert.match(String((await actors.runs.get(job))?.error), /a call of add of .* with other arguments/)
  await actors.runs.retry(job)
  await world.pass(500)
  assert.deepEqual([await actors.get(Counter, 'c').read(), await actors.runs.get(job)], [12, undefined])
})

test('a constant that a run puts into its state is not changed for other actors', async (t) => {
  const { start, call, outcome, state } = await runWorld(t)
  const empty = { items: [] }
  for (const actor of 'ab') {
    await start(async (ctx) => {
      ctx.state.value = empty
      await ctx.step('add', () => Object(ctx.state.value).items.push(actor))
      await ctx.sleep(100)
      Object(ctx.state.value).items.push('last')
    }, actor)
    await call((ctx) => Object(ctx.state.value).items.push('other'), actor)
    await outcome()
    assert.deepEqual([await state(actor), empty], [{ n: 0, value: { items: [actor, 'other', 'last'] } }, { items: [] }])
  }
})

test('the schemas of a run decide once, and its random values differ and last', async (t) => {
  let checks = 0
  const validate = (value: unknown) => (checks++ === 0 ? { value } : { issues: [{ message: 'expired' }] })
  const { world, call } = await runWorld(t, { inputs: { run: [{ '~standard': { version: 1, validate } }] } })
  const ids = new Set<string>()
  const result = call(async (ctx) => {
    ids.add(ctx.uuid()).add(ctx.uuid())
    await ctx.step('flaky', () => Promise.reject(ids.add(`${ctx.random()}`)), { attempts: 3 }).catch(String)
    return ids.size
  })
  await world.pass(1000)
  assert.deepEqual([await result, checks], [3, 1])
  assert.match([...ids][0], /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/)
})

test('after a new version, an old run keeps its path, the objects that it holds, and values that it made up', async (t) => {
  const world = new World(t)
  const state = () => ({ n: 0, value: [{ n: 0 }, { n: 0 }] })
  let passes = 0
  const typeOf = (more: object, check: Script) => {
    const { type, script } = scripted({ state, ...more })
    script(async (ctx) => {
      const list = ctx.state.value as { n: number }[]
      const [first] = list
      await check(ctx)
      await ctx.step('count', () => first.n++)
      list.push({ n: ++passes })
      await ctx.step('move', () => void list.reverse())
      const made = list[0].n
      await ctx.sleep(100)
      await ctx.waitFor('go')
      first.n += made
    })
    script((ctx) => ctx.start('job', { method: 'run', args: [0] }))
    return type
  }
  const { actors, deploy } = await world.host([typeOf({}, () => {})])
  await actors.call('s', 'a', 'run', [1])
  await world.pass(200)
  const second = { version: 2, migrations: { 2: (old: object) => ({ ...old, n: 5 }) } }
  deploy([typeOf(second, (ctx) => ctx.run.version >= 2 && ctx.step('check', hang))])
  await actors.runs.signal(job, 'go')
  await world.pass(200)
  assert.deepEqual((await actors.inspect('s', 'a')).state, { n: 5, value: [{ n: 1 }, { n: 0 }, { n: 2 }] })
})

test('a run may await an outside promise between its steps, also after a race', async (t) => {
  const { world, start, outcome } = await runWorld(t)
  await start(async (ctx) => {
    await Promise.race([ctx.waitFor('never'), ctx.sleep(10)])
    for (let round = 0; round < 3; round++) {
      const later = ctx.sleep(50)
      await world.clock.sleep(5)
      ctx.state.n++
      await later
    }
    return ctx.state.n
  })
  assert.equal(await outcome(2000), 3)
})

test('a wake-up does not decode a state for each step, and the journal does not copy it', async (t) => {
  const value = '😀'.repeat(170_000)
  const { world, start, runs, outcome } = await runWorld(t, { state: () => ({ n: 0, value }) })
  await start(async (ctx) => {
    for (let page = 0; page < 8; page++) ctx.state.n = 1 + (await ctx.step('upload', () => ++ctx.state.n))
    await ctx.waitFor('go')
    return ctx.state.value === value
  })
  await world.pass(100)
  const sizes = Array.from(world.actors.store.owner.range(keyspaces.pages, {}), ({ valueBytes }) => valueBytes)
  assert.ok(sizes.reduce((a, b) => a + b) < 700_000)
  const parse = t.mock.method(JSON, 'parse')
  await runs().signal(job, 'go')
  assert.equal(await outcome(1), true)
  assert.equal(parse.mock.calls.filter(({ arguments: [text] }) => text.length > value.length).length, 3)
})

test('a replay gives each nested call the reply to its own arguments, in whatever order it makes them', async (t) => {
  const { start, outcome } = await runWorld(t)
  const amounts = [10, 1]
  await start(async (ctx) => {
    const calls = amounts.reverse().map(async (by) => [by, await ctx.call(Counter, 'c').add(by)])
    const replies = Object.fromEntries(await Promise.all(calls))
    await ctx.sleep(100)
    return replies
  })
  assert.deepEqual([await outcome(), amounts], [{ 1: 1, 10: 11 }, [10, 1]])
})

test('a replay reads characters of two code units whole, wherever a page of its journal ends', async (t) => {
  const { start, call, outcome } = await runWorld(t)
  for (const offset of ['', 'x']) {
    const text = offset + '😀'.repeat(200_000)
    await call((ctx) => ctx.keys.set('k', text))
    await start((ctx) => Promise.all([ctx.keys.get('k'), ctx.sleep(100)]).then(([read]) => read === text))
    assert.equal(await outcome(), true)
  }
})

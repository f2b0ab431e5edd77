/** Runs drop nothing that they have accepted: signals, cancellations, retries and children. And they can be found. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { day, hour } from '@orbitkv/base'
import { actorErrors, TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { keyspaces, runIndexKeyspace } from './storage/keys.ts'
import { Counter, type Script } from './world-suite.ts'

test('signals pass to a run that starts anew', async (t) => {
  const { world, script, start, call } = await runWorld(t)
  const done: unknown[] = []
  const work: Script = async (ctx) => {
    for (let count = 0; count < 2; count++) {
      const task = await ctx.waitFor('task')
      await ctx.step('do', () => done.push(task))
    }
    ctx.start('job', { method: 'run', args: [script(work)] })
  }
  await start(work)
  await call((ctx) => [1, 2, 3, 4, 5].map((task) => ctx.notify('job', 'task', task)).length)
  await world.pass(500)
  assert.deepEqual([done, world.errors], [[1, 2, 3, 4, 5], []])
})

test('the signals that a run leaves are reported, and a later run with its id does not get them', async (t) => {
  const { world, start, runs, outcome } = await runWorld(t)
  await start((ctx) => ctx.sleep(100))
  await runs().signal(job, 'approval')
  await world.pass(200)
  assert.match(String(world.errors), /run job of s\/a ended without taking its signal approval/)
  assert.equal(world.actors.store.owner.count(keyspaces.signals), 0)
  await start((ctx) => ctx.waitFor('approval'))
  assert.equal(await outcome(), 'waiting')
})

test('a step that runs at most once is not started again after an outage has stopped it', async (t) => {
  const { start, outcome } = await runWorld(t)
  let starts = 0
  const pay = () => Promise.reject(actorErrors.busy({ actor: 'bank', timeoutMs: ++starts, reason: '' }))
  await start((ctx) => ctx.step('pay', pay, { once: true }).catch((error) => error.details.isInDoubt))
  assert.deepEqual([await outcome(2000), starts], [true, 1])
})

test('every branch compensates and commits, however often the run is cancelled', async (t) => {
  const { world, start, runs, state, restart } = await runWorld(t)
  await start((ctx) =>
    Promise.all(
      [100, 300].map(async (ms) => {
        ctx.state.n += ms
        try {
          await ctx.step('pay', ({ signal }) => once(signal, 'abort').then(() => assert.fail()), { once: true })
        } catch (error) {
          ctx.state.value = Object(error).details.isInDoubt
          await ctx.step('refund', () => world.clock.sleep(50), { cancellable: false })
          await ctx.sleep(ms, { cancellable: false })
          throw error
        } finally {
          ctx.state.n -= ms
        }
      }),
    ),
  )
  for (let cancels = 0; cancels < 20; cancels++) {
    await runs().cancel(job)
    await (cancels === 8 ? restart() : world.pass(30))
  }
  assert.deepEqual([await state(), (await runs().find(job))?.status], [{ n: 0, value: true }, 'cancelled'])
  assert.match(String(world.errors), /was interrupted, and may have taken effect/)
})

test('a cancellation waits for steps that are not cancellable, and for their further attempts', async (t) => {
  const { world, start, runs, state, outcome } = await runWorld(t)
  let attempts = 0
  await start(async (ctx) => {
    const undo = async () => {
      await world.clock.sleep(1200)
      if (++attempts === 1) throw new Error('try again')
      ctx.state.n++
    }
    try {
      await ctx.step('ship', () => Promise.reject(new TerminalError('no')))
    } catch {
      for (const name of ['refund', 'release']) await ctx.step(name, undo, { cancellable: false, retryDelay: 10 })
    }
    await ctx.step('go on', () => (ctx.state.n += 10))
  })
  await world.pass(100)
  await runs().cancel(job)
  assert.match(String(await outcome(4500)), /cancelled/)
  assert.deepEqual([await state(), attempts], [{ n: 2 }, 3])
})

test('a refused compensation fails its run, and a retry takes it once the code has made it not cancellable', async (t) => {
  const { start, runs, outcome } = await runWorld(t)
  let cancellable = true
  await start((ctx) => ctx.waitFor('shipped').catch(() => ctx.step('refund', () => 'refunded', { cancellable })))
  await runs().cancel(job)
  assert.match(String(await outcome(10)), /so step refund did not begin/)
  await runs().retry(job)
  assert.match(String(await outcome(10)), /so step refund did not begin/)
  cancellable = false
  await runs().retry(job)
  assert.equal(await outcome(10), 'refunded')
})

test('a retry repeats the read that made a run fail, and no call that took effect', async (t) => {
  const { world, start, runs, outcome } = await runWorld(t, { attempts: 1 })
  const ship: Script = async (ctx) => {
    const charges = await ctx.call(Counter, `charges ${ctx.id}`).add(1)
    if ((await ctx.call(Counter, ctx.id).read()) === 0) throw new Error('out of stock')
    return charges
  }
  await start(ship, 'a')
  await start((ctx) => ctx.step('ship', () => ship(ctx)), 'b')
  for (const actor of 'ab') {
    assert.match(String(await outcome(100, actor)), /out of stock/)
    await world.actors.get(Counter, actor).add(1)
    await runs().retry({ ...job, actor })
    assert.equal(await outcome(100, actor), 1)
  }
})

test('a step whose result cannot be stored is not repeated by a retry', async (t) => {
  const { start, runs, outcome } = await runWorld(t)
  let mails = 0
  await start((ctx) => ctx.step('mail', () => `${++mails}`.repeat(1_000_000)).then(String))
  assert.match(String(await outcome()), /1000000 bytes; its work is done, so a retry/)
  await runs().retry(job)
  assert.deepEqual([await outcome(), mails], ['undefined', 1])
})

test('a parent waits for its children for weeks without memory, and its retry continues a failed child', async (t) => {
  const { world, type, script, start, runs, outcome, restart } = await runWorld(t, {}, { idleTimeout: 100 })
  const packed: string[] = []
  let isOpen = false
  const child = script(async (ctx) => {
    await ctx.step('pack', () => packed.push(ctx.id))
    await ctx.sleep(40 * day)
    return ctx.step('deliver', () => (isOpen || ctx.id === 'b' ? ctx.id : Promise.reject(new TerminalError('closed'))))
  })
  await start((ctx) => Promise.all(['b', 'c'].map((id) => ctx.call(type, id).run(child))))
  assert.deepEqual([await outcome(), (await world.actors.inspect(type, 'a')).lease], ['waiting', undefined])
  await restart(40 * day)
  assert.match(String(await outcome()), /closed/)
  isOpen = true
  await runs().retry(job)
  assert.deepEqual(
    [await outcome(), packed.sort()],
    [
      ['b', 'c'],
      ['b', 'c'],
    ],
  )
  assert.deepEqual((await world.actors.deadLetters.list()).letters, [])
})

test('runs are listed and counted by type, status and age, and finished ones are kept for a time', async (t) => {
  const { world, type, start, runs, restart } = await runWorld(t, {}, { runRetention: hour })
  for (const actor of 'cba') await start((ctx) => ctx.waitFor('go'), actor).then(() => world.pass(100))
  await start((ctx) => ctx.step('work', () => Uint8Array.of(7)), 'done')
  await start((ctx) => ctx.delete(), 'deleted')
  await start(() => assert.fail('broken'), 'failed')
  const listed: string[] = []
  for (let cursor: string | undefined, pages = 0; pages === 0 || cursor !== undefined; pages++) {
    const page = await runs().list({ limit: 2, cursor })
    listed.push(page.runs.map(({ actor }) => actor).join())
    cursor = page.cursor
  }
  assert.deepEqual(listed, ['done,failed', 'c,b', 'a'])
  const old = await runs().list({ type, status: 'waiting', olderThan: 150 })
  assert.deepEqual(
    old.runs.map(({ actor, step }) => `${actor} ${step?.name}`),
    ['c go', 'b go'],
  )
  assert.deepEqual((await runs().list({ type: Counter })).runs, [])
  await runs()
    .cancel(job)
    .then(() => world.pass(1))
  assert.deepEqual(await runs().count(), { running: 0, waiting: 2, failed: 1, done: 1, cancelled: 1 })
  const done = { ...job, actor: 'done' }
  const found = await runs().find(done)
  assert.deepEqual([found?.result, found?.steps[0].name, await runs().get(done)], [Uint8Array.of(7), 'work', undefined])
  for (const actor of ['a', 'b']) await world.actors.delete(type, actor)
  assert.equal(world.actors.store.owner.count(runIndexKeyspace), 3)
  await restart(hour)
  assert.deepEqual(await runs().count(), { running: 0, waiting: 1, failed: 1, done: 0, cancelled: 0 })
  assert.equal(await runs().find(done), undefined)
  for (const options of [{ status: 'stuck' }, { olderThan: -1 }, { limit: 0 }, { cursor: 'x' }]) {
    await assert.rejects(runs().list(options as never), { code: 'actors.bad_argument' })
  }
})

test('a page of runs costs the same however many there are', async (t) => {
  const { world, script, call, runs } = await runWorld(t)
  const args = [script((ctx) => ctx.waitFor('go'))]
  const get = t.mock.method(world.actors.store.owner, 'get')
  const reads: number[] = []
  for (const length of [5, 100]) {
    await call((ctx) => Array.from({ length }, (_, id) => ctx.start(`${length} ${id}`, { method: 'run', args })).length)
    await world.pass(100)
    get.mock.resetCalls()
    assert.equal((await runs().list({ limit: 3 })).runs.length, 3)
    reads.push(get.mock.callCount())
  }
  assert.equal(reads[1], reads[0])
})

/** Cancellations and retries of a run that awaits no entry: it has made only nested calls, or it has failed. All have `alwaysCompensate`. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { runsOf, TerminalError } from './api/index.ts'
import { openLists } from './lists-suite.ts'
import { job } from './run-suite.ts'
import { gate, type Script } from './world-suite.ts'

type Context = Parameters<Script>[0]

/** `send` calls a method of another actor, which notes a word. That call waits for `busy`, and fails while `outside.isDown`. */
async function open(t: TestContext, options: object = {}) {
  const lists = await openLists(t, options)
  const { type, script, log, call } = lists
  const outside = { isDown: false, busy: Promise.resolve() }
  const work = (word: string) => (outside.isDown ? Promise.reject(new TerminalError('down')) : log.push(word))
  const scripts = new Map<string, number>()
  function send(ctx: Context, word: string, method: 'plain' | 'hold' = 'plain'): Promise<unknown> {
    const code: Script = (callee) => outside.busy.then(() => work(word)).then(() => callee.state.n++)
    if (!scripts.has(word)) scripts.set(word, script(code))
    return ctx.call(type, 'b')[method](scripts.get(word)!)
  }
  return { ...lists, outside, work, send, cancel: () => call('peek', (ctx) => ctx.cancelRun('job')) }
}

for (const rules of [{}, { exclusive: undefined, shared: undefined }]) {
  for (const fails of [false, true]) {
    test(`a run that is cancelled during its first call compensates: ${JSON.stringify({ ...rules, failover: fails })}`, async (t) => {
      const { world, type, start, outside, send, work, log, find } = await open(t, rules)
      await world.actors.close()
      const { changeLeader } = await world.host([type])
      const undo = (ctx: Context) => ctx.step('undo', () => work('undone'), { cancellable: false })
      const programs: [Script, string[], string][] = [
        [
          (ctx) => send(ctx, 'first').then(() => ctx.step('pay', () => work('paid')).catch(() => undo(ctx))),
          ['undone'],
          'done',
        ],
        [(ctx) => send(ctx, 'first').then(() => send(ctx, 'paid').catch(() => undo(ctx))), ['undone'], 'done'],
        [
          (ctx) => send(ctx, 'first').then(() => send(ctx, 'paid').catch(() => send(ctx, 'undone', 'hold'))),
          ['undone'],
          'cancelled',
        ],
        [
          (ctx) => send(ctx, 'first').then(() => Promise.all([send(ctx, 'x'), send(ctx, 'y', 'hold')])),
          [],
          'cancelled',
        ],
        [
          async (ctx) => {
            for (const word of ['first', 'first', 'third']) await send(ctx, word).catch(String)
          },
          [],
          'cancelled',
        ],
      ]
      for (const [code, sequel, status] of programs) {
        const busy = gate()
        outside.busy = busy.opened
        await start(code)
        assert.equal(await world.actors.runs.cancel(job), true)
        await world.pass(1500)
        if (fails) changeLeader()
        busy.open()
        await world.pass(1000)
        // The callee notes its word again if the failover has interrupted it.
        const words = fails ? [...new Set(log.splice(0))] : log.splice(0)
        assert.deepEqual([words, (await find())?.status], [['first', ...sequel], status], String(code))
      }
    })
  }
}

test('a failed run that a shared method has cancelled only compensates when it is retried', async (t) => {
  const { world, type, script, start, outside, send, work, log, find, cancel } = await open(t)
  const isCancelled = (error: unknown) => Object(error).code === 'actors.run_cancelled'
  const child = script((ctx) => ctx.step('mail', () => work('mailed')))
  const mailings: Script[] = [
    (ctx) => ctx.step('mail', () => work('mailed')),
    (ctx) => send(ctx, 'mailed'),
    (ctx) => ctx.sleep(0).then(() => send(ctx, 'mailed')),
    (ctx) => ctx.call(type, 'b').plain(child),
    () => work('mailed'),
  ]
  for (const mail of mailings) {
    outside.isDown = true
    await start(async (ctx) => {
      try {
        await mail(ctx)
      } catch (error) {
        if (isCancelled(error)) await ctx.step('undo', () => work('undone'), { cancellable: false })
        throw error
      }
    })
    await world.pass(100)
    await cancel()
    assert.equal((await find())?.status, 'failed')
    outside.isDown = false
    await world.downtime(1, [type])
    assert.equal(await world.actors.runs.retry(job), true)
    await world.pass(100)
    const expected = mail === mailings.at(-1) ? [] : ['undone']
    assert.deepEqual([log.splice(0), (await find())?.status], [expected, 'cancelled'], String(mail))
  }
})

test('a retry fails if, and only if, what its run has read has changed by its turn', async (t) => {
  const reads: [Script, Script, number][] = [
    [(ctx) => ctx.state.n, (ctx) => ctx.state.n++, 1],
    [(ctx) => ctx.keys.get('receipt'), (ctx) => ctx.keys.set('receipt', 1), 1],
    [(ctx) => ctx.keys.list({ prefix: 'receipt ' }), (ctx) => ctx.keys.set('receipt 1', 1), 1],
    [(ctx) => ctx.keys.list({ prefix: 'receipt ' }), (ctx) => ctx.keys.set('other', 1), 0],
    [(ctx) => ctx.keys.set('own', [ctx.keys.get('own'), ++ctx.state.n].length), () => {}, 0],
  ]
  for (const [read, change, reportCount] of reads) {
    const { world, start, go, outside, work, log } = await open(t)
    outside.isDown = true
    await start(async (ctx) => {
      read(ctx)
      await ctx.step('charge', () => work('charged'))
      await ctx.sleep(100)
    })
    await start((ctx) => ctx.waitFor('go').then(() => change(ctx)), 'rival')
    outside.isDown = false
    await runsOf(world.actors).retry(job)
    await go('rival')
    await world.pass(200)
    assert.deepEqual(
      [log, /retry .* is refused/.test(String(world.errors))],
      reportCount ? [[], true] : [['charged'], false],
      String(read),
    )
    if (reportCount === 0) continue
    await assert.rejects(runsOf(world.actors).retry(job), { code: 'actors.stale_retry' })
    await runsOf(world.actors).retry(job, { force: true })
    await world.pass(200)
    assert.deepEqual(log, ['charged'])
  }
})

test('a run that is cancelled during its first call does no further work, however it goes on', async (t) => {
  const { world, start, call, outside, send, work, log, find } = await open(t)
  const sequels: Script[] = [
    (ctx) => ctx.state.n++,
    (ctx) => ctx.step('pay', () => work('paid'), { cancellable: false }),
    () => assert.fail('sold out'),
    (ctx) => send(ctx, 'second').catch(() => ctx.state.n++),
  ]
  for (const sequel of sequels) {
    const busy = gate()
    outside.busy = busy.opened
    await start((ctx) => send(ctx, 'first').then(() => sequel(ctx)))
    assert.equal(await world.actors.runs.cancel(job), true)
    busy.open()
    await world.pass(100)
    const seen = [log.splice(0), (await find())?.status, await call('peek', (ctx) => ctx.state.n)]
    assert.deepEqual(seen, [['first'], 'cancelled', 0], String(sequel))
  }
})

test('a method can cancel a run that awaits its first call, and start another under the same id', async (t) => {
  const { world, start, call, script, outside, send, find } = await open(t, { reentrant: true })
  const busy = gate()
  outside.busy = busy.opened
  await start((ctx) => send(ctx, 'first').then(() => 'old'))
  const refusal = await call('plain', (ctx) => {
    ctx.cancelRun('job')
    ctx.start('job', { method: 'hold', args: [script(() => 'new')] })
  })
  await world.pass(100)
  busy.open()
  await world.pass(100)
  assert.deepEqual([refusal, (await find())?.result], [undefined, 'new'])
})

test('ctx.runs leaves out a run that was cancelled during its first call', async (t) => {
  const { world, start, call, outside, send } = await open(t, { reentrant: true })
  const busy = gate()
  outside.busy = busy.opened
  await start((ctx) => send(ctx, 'first'))
  const count = () => call('plain', (ctx) => ctx.runs().length)
  assert.deepEqual([await count(), await world.actors.runs.cancel(job), await count()], [1, true, 0])
  busy.open()
})

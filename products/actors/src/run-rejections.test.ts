/** The application's own unhandled rejections reach it, whatever its runs do. This file needs its own process. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { TerminalError } from './api/index.ts'
import { runWorld } from './run-suite.ts'
import type { Script } from './world-suite.ts'

const catchRefusal: Script = (ctx) => ctx.step('pay', () => Promise.reject(new TerminalError('no'))).catch(String)

function listen(t: TestContext): unknown[] {
  const listeners = process.listeners('unhandledRejection')
  const heard: unknown[] = []
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', (error) => heard.push(error))
  t.after(() => {
    process.removeAllListeners('unhandledRejection')
    for (const listener of listeners) process.on('unhandledRejection', listener)
  })
  return heard
}

test('a run whose ctx has never thrown hides no rejection, although another run has needed the filter', async (t) => {
  const { world, start, outcome } = await runWorld(t)
  const heard = listen(t)
  await start(catchRefusal, 'other')
  const branch: Script = (ctx) => ctx.step('work', () => {}).then(() => void Promise.reject('own'))
  await start((ctx) => Promise.all([branch(ctx), ctx.step('other', () => world.clock.sleep(100))]).then(() => 'done'))
  assert.deepEqual([await outcome(), heard, world.errors], ['done', ['own'], []])
})

test('a task that a run starts after an error of ctx reports its failures during the run and after it', async (t) => {
  const { world, start, outcome } = await runWorld(t)
  const heard = listen(t)
  const branch: Script = async (ctx) => {
    await catchRefusal(ctx)
    void turn().then(() => Promise.reject('at once'))
    for (const ms of [100, 200, 400]) void world.clock.sleep(ms).then(() => Promise.reject(ms))
    return ctx.step('work', () => world.clock.sleep(200).then(() => 'done'))
  }
  await start((ctx) =>
    Promise.all([branch(ctx), ctx.step('other', () => world.clock.sleep(300))]).then(([result]) => result),
  )
  assert.deepEqual([await outcome(), heard, world.errors], ['done', ['at once', 100, 200, 400], []])
})

const skip = Number.parseInt(process.versions.node, 10) < 24 && 'this Node version lacks cheap asynchronous contexts'

test('a branch that fails after an outside promise may be awaited late', { skip }, async (t) => {
  const heard = listen(t)
  for (const isCaught of [true, false]) {
    const { world, start, outcome } = await runWorld(t)
    const seen: unknown[] = []
    const branch: Script = async (ctx) => {
      await catchRefusal(ctx)
      await world.clock.sleep(10)
      throw new TerminalError('logged')
    }
    await start(async (ctx) => {
      const paying = branch(ctx) as Promise<never>
      await ctx.step('other', () => world.clock.sleep(300))
      await paying.catch((error) => {
        seen.push(error.message)
        if (!isCaught) throw error
      })
    })
    await outcome()
    assert.deepEqual([seen, heard], [['logged'], []])
  }
})

test('a turn postpones 1,000 failures of its tasks, and reports further ones at once', { skip }, async (t) => {
  const { world, start, outcome } = await runWorld(t)
  const heard = listen(t)
  await start(async (ctx) => {
    await catchRefusal(ctx)
    const due = world.clock.sleep(10)
    for (let task = 1; task <= 1002; task++) void due.then(() => Promise.reject(task))
    return ctx.step('work', () => world.clock.sleep(100).then(() => heard.join()))
  })
  assert.deepEqual([await outcome(), heard.length, new Set(heard).size], ['1001,1002', 1002, 1002])
})

test("a task's failure does not wait for a run that waits for a signal", async (t) => {
  const { world, start, outcome } = await runWorld(t)
  const heard = listen(t)
  await start(async (ctx) => {
    await catchRefusal(ctx)
    void world.clock.sleep(10).then(() => Promise.reject('own'))
    await ctx.step('work', () => world.clock.sleep(100))
    await ctx.waitFor('never')
  })
  await outcome()
  assert.deepEqual(heard, ['own'])
})

test('process.emit is restored when the last actors close, and a late use of ctx does not wrap it again', async (t) => {
  const before = Object.getOwnPropertyDescriptor(process, 'emit')
  const { emit } = process
  const worlds = [await runWorld(t), await runWorld(t)]
  let late = (): void => {}
  for (const { start } of worlds) {
    await start((ctx) => {
      late = () => ctx.emit('late')
      return catchRefusal(ctx)
    })
  }
  for (const { world } of worlds) {
    assert.notEqual(process.emit, emit)
    await world.actors.close()
  }
  assert.throws(late, { code: 'actors.call_ended' })
  assert.deepEqual([process.emit, Object.getOwnPropertyDescriptor(process, 'emit')], [emit, before])
})

test("closing the actors keeps a library's wrapper of process.emit", async (t) => {
  const { world, start } = await runWorld(t)
  await start(catchRefusal)
  const { emit } = process
  const wrapper = (...args: unknown[]) => Reflect.apply(emit, process, args)
  Object.assign(process, { emit: wrapper })
  await world.actors.close()
  assert.equal(process.emit, wrapper)
})

/** A child's messages reach the parent that waits for it, and before its result. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { type Context, openType } from './open.ts'

const children: Record<string, (ctx: Context, report: () => void) => Promise<unknown>> = {
  'before its first step': async (ctx, report) => [report(), await ctx.sleep(100)],
  'in a step': async (ctx, report) => ctx.step('ship', report),
  'before a sleep': async (ctx, report) => [await ctx.step('ship', () => {}), report(), await ctx.sleep(2000)],
  'as it ends': async (ctx, report) => [await ctx.step('ship', () => {}), report()],
  'before it fails': async (ctx, report) => [await ctx.step('ship', report), assert.fail('lost')],
}

for (const [when, child] of Object.entries(children)) {
  test(`a message that a child sends ${when} comes before its result, and other messages wait`, async (t) => {
    for (const [progress, parent] of [
      ['note', 'fulfil'],
      ['note', 'place'],
      ['mailAndNote', 'place'],
    ]) {
      const { actors, call, to, log } = await openType(t, {
        place: (ctx) => ctx.start('fulfil'),
        note: (ctx, what) => ctx.state.log.push(what),
        async mailAndNote(ctx, what) {
          for (const name of ['look up', 'mail', 'file']) await ctx.step(name, () => {})
          ctx.state.log.push(what)
        },
        greet: (ctx): void => to(ctx, 'send', '1').note('other'),
        async fulfil(ctx) {
          await to(ctx, 'call', 'child').greet()
          await to(ctx, 'call', 'child')
            .deliver()
            .catch(() => {})
          ctx.state.log.push('delivered')
        },
        deliver: async (ctx): Promise<void> => void (await child(ctx, () => to(ctx, 'send', '1')[progress]('shipped'))),
      })
      await Promise.all([call(parent), actors.advance(20_000)])
      assert.deepEqual(await log(), ['shipped', 'delivered', 'other'], `${progress} ${parent}`)
    }
  })
}

test('the late message of a child that has lost a race does not hold up the next child', async (t) => {
  const { actors, call, to, log } = await openType(t, {
    note: (ctx, what) => ctx.state.log.push(what),
    race: async (ctx): Promise<unknown> => Promise.race([to(ctx, 'call', 'child').slow(), ctx.sleep(100)]),
    slow: async (ctx): Promise<void> => ctx.sleep(1000).then(() => to(ctx, 'send', '1').note('late')),
    second: async (ctx): Promise<unknown> =>
      to(ctx, 'call', 'child')
        .slower()
        .then(() => ctx.state.log.push('second')),
    slower: async (ctx) => ctx.sleep(2000),
  })
  await Promise.all([call('race').then(() => call('second')), actors.advance(day)])
  assert.deepEqual(await log(), ['second', 'late'])
})

/** Whoever waits for an actor can see why. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { type Context, openType } from './open.ts'

const holders: [
  code: (ctx: Context, child: { sleep(): Promise<void> }) => Promise<unknown>,
  method: string,
  reason: RegExp,
][] = [
  [(ctx) => ctx.sleep(day), 'hold', /hold \(run hold\) sleeps until 2024-01-02T.*not overlap.*ctx\.start/],
  [(ctx) => ctx.waitFor('go'), 'hold', /waits for signal go without a timeout/],
  [
    (ctx) => ctx.step('charge', () => assert.fail(), { retryDelay: day }),
    'note',
    /until 2024-01-02T.* to retry step charge.*ctx\.sleep/,
  ],
  [(_, child) => child.sleep(), 'note', /awaits its child sleep of a\/child.*ctx\.waitFor/],
]

for (const [code, method, reason] of holders) {
  test(`actors.busy and inspect say ${reason}`, async (t) => {
    const { actors, call, to } = await openType(
      t,
      {
        begin: (ctx) => ctx.start('hold'),
        hold: async (ctx): Promise<unknown> => code(ctx, to(ctx, 'call', 'child')),
        sleep: async (ctx) => ctx.sleep(day),
        note: (ctx) => ctx.state.log.push(1),
        tell: (ctx): void => to(ctx, 'send', '1')[method](),
      },
      { timeout: 500 },
    )
    await call('begin').then(() => actors.settle())
    await actors.call('a', 'sender', 'tell')
    await Promise.all([assert.rejects(call(method), { code: 'actors.busy', message: reason }), actors.advance(1000)])
    const [waiting] = (await actors.inspect('a', '1')).details!.waiting!
    assert.deepEqual([waiting.method, waiting.source], [method, 'message from a/sender'])
    assert.match(waiting.reason, reason)
  })
}

test('the reason names a running step, but not to a caller who sees only public errors', async (t) => {
  const ended = Promise.withResolvers<void>()
  const begun = Promise.withResolvers<void>()
  const work = () => [begun.resolve(), ended.promise][1]
  const { actors, call } = await openType(t, { hold: async (ctx) => ctx.step('render', work), note: async () => {} })
  const held = call('hold')
  await begun.promise
  const noted = call('note')
  assert.match(
    (await actors.inspect('a', '1')).details!.waiting![0].reason,
    /is in step render, until 2024.* at the latest/,
  )
  ended.resolve()
  await Promise.all([held, noted])

  const guarded = await openType(t, { hold: async (ctx) => ctx.waitFor('secret') }, { errors: 'public', timeout: 500 })
  guarded.call('hold').catch(() => {})
  const refused = assert.rejects(guarded.call('hold'), { code: 'actors.busy', message: /the reason is not public$/ })
  await Promise.all([refused, guarded.actors.advance(1000)])
})

test('a test passes a week in a few writes while a message waits', async (t) => {
  const { actors, to, log } = await openType(t, {
    nap: async (ctx) => ctx.sleep(7 * day).then(() => ctx.state.log.push(ctx.now())),
    tell: (ctx): void => void [1, 2, 3].map(() => to(ctx, 'send', '1').nap()),
  })
  const start = actors.now()
  await actors.call('a', 'sender', 'tell')
  await actors.advance(22 * day)
  assert.deepEqual(
    (await log()).map((time: number) => Math.round((time - start) / day)),
    [7, 14, 21],
  )
  assert.ok(Object(actors).store.publishedRevision < 100)
})

/** No signal is lost, and one call can replace a run. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { PublicError, publicErrorOf, runsOf } from 'orbitkv/actors'
import { openType } from './open.ts'

test('a signal that its run has not taken becomes a dead letter, which a later run can get', async (t) => {
  const { actors, call, log, letters } = await openType(t, {
    begin: (ctx) => ctx.start('collect'),
    add: (ctx, item) => ctx.notify('collect', 'item', item),
    async collect(ctx) {
      ctx.state.log.push(await ctx.waitFor('item'))
      await ctx.sleep(100)
    },
  })
  await call('begin')
  for (const item of ['first', 'second']) await call('add', item)
  await actors.advance(1000)
  const [letter] = await letters()
  assert.deepEqual([letter.args, letter.error.code], [['collect', 'item', 'second'], 'actors.signals_dropped'])
  await assert.rejects(actors.deadLetters.resend(letter), { code: 'actors.no_such_run' })
  await call('begin')
  await actors.deadLetters.resend(letter)
  await actors.advance(1000)
  assert.deepEqual([await log(), await letters()], [['first', 'second'], []])
})

test('a signal is true only if it is given no value', async (t) => {
  const { actors, call, log } = await openType(t, {
    begin: (ctx) => ctx.start('listen'),
    tell: (ctx) => [ctx.notify('listen', 's'), ctx.notify('listen', 's', undefined)],
    async listen(ctx) {
      for (;;) ctx.state.log.push(String(await ctx.waitFor('s')))
    },
  })
  const run = { type: 'a', actor: '1', id: 'listen' }
  await call('begin').then(() => call('tell'))
  await actors.runs.signal(run, 's')
  await actors.runs.signal(run, 's', undefined)
  await actors.settle()
  assert.deepEqual(await log(), ['true', 'undefined', 'true', 'undefined'])
})

for (const options of [{}, { exclusive: ['bill'] }]) {
  test(`one call cancels a run and starts its id again, with ${JSON.stringify(options)}`, async (t) => {
    const { actors, call, log, letters } = await openType(
      t,
      {
        stop: (ctx) => ctx.cancelRun('bill'),
        setPlan(ctx, plan) {
          ctx.cancelRun('bill')
          ctx.start('bill', { args: [plan] })
          if (plan === 'pro') ctx.notify('bill', 'coupon', 'half')
        },
        async bill(ctx, plan) {
          try {
            await ctx.sleep(30 * day)
            ctx.state.log.push(`${plan} ${await ctx.waitFor('coupon', { timeout: 1 })}`)
          } catch {
            await ctx.sleep(day, { cancellable: false })
            ctx.state.log.push(`undid ${plan}`)
          }
        },
      },
      options,
    )
    for (const plan of ['basic', 'skipped', 'pro']) await call('setPlan', plan).then(() => actors.advance(1000))
    await actors.advance(40 * day)
    for (const plan of ['last', 'never']) await call('setPlan', plan).then(() => actors.advance(1000))
    await call('stop')
    await actors.advance(40 * day)
    assert.deepEqual([await log(), await letters()], [['undid basic', 'pro half', 'undid last'], []])
  })
}

test('a PublicError after a step answers its caller, and is a dead letter only if there is none', async (t) => {
  const { actors, call, letters } = await openType(t, {
    begin: (ctx) => ctx.start('pay'),
    async pay(ctx) {
      if (!(await ctx.step('charge', () => false))) throw new PublicError('Your card was declined.')
    },
  })
  const [refusal] = await Promise.all([call('pay').catch(publicErrorOf), actors.advance(100)])
  assert.deepEqual([Object(refusal).message, await letters()], ['Your card was declined.', []])
  assert.equal((await runsOf(actors).count()).done, 1)
  await call('begin').then(() => actors.settle())
  assert.equal((await letters()).length, 1)
})

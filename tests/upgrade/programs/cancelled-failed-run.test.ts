/** A mailing of release 0.9.0 fails, its owner cancels it with a shared method, and an operator then retries the failed runs. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

test('a mailing that was cancelled after its failure sends no mail when it is retried', async (t) => {
  let isUp = false
  let mailCount = 0
  const Campaign = defineActor({
    name: 'campaign',
    strict: true,
    attempts: 1,
    state: () => ({}),
    exclusive: ['mail'],
    shared: ['cancel'],
    methods: {
      begin: (ctx) => ctx.start('mail'),
      cancel: (ctx) => ctx.cancelRun('mail'),
      mail: (ctx) => ctx.step('mail', () => (isUp ? ++mailCount : assert.fail('the mail service is down'))),
    },
  })
  const actors = await testActors({ actors: [Campaign] })
  t.after(() => actors.close())
  await actors.get(Campaign, 'a').begin()
  await actors.settle()
  await actors.get(Campaign, 'a').cancel()
  isUp = true
  const { letters } = await actors.deadLetters.list()
  assert.equal(await actors.deadLetters.resend(letters[0]), true)
  await actors.settle()
  assert.equal(mailCount, 0, 'a cancelled mailing was sent')
})

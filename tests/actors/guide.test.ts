/** The whole examples of docs/actors.md and docs/actor-runs.md do what the guides say. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { day } from '@orbitkv/base'
import { defineActor, TerminalError } from 'orbitkv/actors'
import { type TestActors, testActors } from 'orbitkv/actors/testing'
import { projectOf, recipesOf, replaced, saveRecipes } from '../hosts/recipes.ts'
import { root } from '../support/files.ts'
import { eventually } from '../support/wait.ts'

// The examples import the package by its name, so they need a folder inside the repository.
mkdirSync(join(root, '.cache'), { recursive: true })
const folder = mkdtempSync(join(root, '.cache/guide-'))
after(() => rmSync(folder, { recursive: true }))
for (const page of ['actor-runs.md', 'mounted-actors.md']) saveRecipes(page, folder)
const imports = `import { mail } from './services.ts'\nconst console = { log: mail }, charge = mail\n`
const payment = recipesOf('actors.md', 'ts').find((text) => text.includes('async pay'))
writeFileSync(join(folder, 'orders.ts'), imports + recipesOf('actor-runs.md', 'ts')[0])
writeFileSync(join(folder, 'pay.ts'), `${imports}export const Till = { name: 'till', state: () => ({}), ${payment} }`)
const names = ['book', 'release', 'mail'].map((name) => `export const ${name} = (...args) => services.${name}(...args)`)
writeFileSync(join(folder, 'services.ts'), ['export const services = {}, sessions = {}', ...names].join('\n'))
const { services, sessions } = await import(join(folder, 'services.ts'))

async function open(t: TestContext, file: string) {
  const actors = await testActors({ actors: Object.values(await import(join(folder, file))) })
  t.after(() => actors.close())
  return actors
}

function twice(call: () => Promise<unknown>): Promise<unknown> {
  return Promise.all([call(), call()])
}

async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await setImmediate()
}

/** Begins an example twice at once, and cancels it twice at once: after no turn of the event loop, after one, and so on. */
async function cancelEverywhere(
  actors: TestActors,
  type: string,
  begin: (id: string) => Promise<unknown>,
  isComplete: (id: string) => Promise<boolean>,
): Promise<void> {
  for (let point = 0; ; point++) {
    assert.ok(point < 200, 'the example never completes')
    const id = `${point}`
    await twice(() => begin(id))
    const settled = actors.settle()
    await turns(point)
    await twice(() => actors.call(type, id, 'cancel'))
    services.onCancelled?.()
    await settled.then(() => actors.settle())
    assert.deepEqual((await actors.inspect(type, id)).details?.runs, [])
    if (await isComplete(id)) return assert.ok(point > 0)
  }
}

test('the show sells a seat once, remembers it, and passes its own test', async (t) => {
  const { printed, run } = projectOf(t, 'actors.md')
  assert.equal(await run('main.ts'), printed)
  assert.equal(await run('main.ts'), "Seat 12 is taken.\nSeat 12 is taken.\n[ 'hamlet, seat 12' ]\n")
  assert.match(await run('show.test.ts'), /pass 1/)
})

test('the saga releases what it has tried, after a failure and after a cancellation', async (t) => {
  const actors = await open(t, 'trip.ts')
  const log: string[] = []
  services.release = (id: string, part: string) => void log.push(`${id} ${part}`)
  services.book = async (id: string, part: string) => {
    if (part !== 'hotel' || id === 'fine') return
    if (id === 'full') throw new TerminalError('no room')
    await actors.runs.cancel({ type: 'trip', actor: id, id: 'arrange' })
  }
  for (const [id, status] of Object.entries({ fine: 'booked', full: 'released', cancelled: 'released' })) {
    await actors.call('trip', id, 'begin')
    await actors.settle()
    assert.deepEqual((await actors.inspect('trip', id)).state, { status })
  }
  assert.deepEqual(log, ['full hotel', 'full flight', 'cancelled hotel', 'cancelled flight'])
})

test('the fan-out sends no further mail after Cancel', async (t) => {
  const actors = await open(t, 'campaign.ts')
  const mails: (() => void)[] = []
  services.mail = () => new Promise<void>((resolve) => mails.push(resolve))
  await actors.call('campaign', 'a', 'begin', [[...'abcdefghij']])
  await eventually(() => mails.length === 3)
  mails[0]()
  await eventually(() => mails.length === 4)
  await actors.call('campaign', 'a', 'cancel')
  for (const end of mails) end()
  assert.equal(await actors.call('campaign', 'a', 'progress'), 1)
  await actors.settle()
  assert.deepEqual(
    [mails.length, await actors.runs.get({ type: 'campaign', actor: 'a', id: 'mailAll' })],
    [4, undefined],
  )
})

test('the room keeps a guest, renews no idle session, and ends its stream after a logout', async (t) => {
  const actors = await open(t, 'room.ts')
  let renewals = 0
  Object.assign(sessions, { find: () => 'ann', renew: () => renewals++ })
  const [guest, user] = [actors.connect('room', 'a'), actors.connect('room', 'a', { credentials: 's1' })]
  await Promise.all([guest.ready, user.ready])
  const post = () => actors.advance(15_000).then(() => actors.call('room', 'a', 'post', ['hello']))
  await Promise.all([guest.next(), user.next(), post()])
  sessions.find = () => undefined
  await Promise.all([guest.next(), assert.rejects(user.next(), { code: 'actors.unauthenticated' }), post()])
  assert.equal(renewals, 1)
})

test('the room gives two guests with equal headers different names', async (t) => {
  const actors = await open(t, 'room.ts')
  await Promise.all([actors.connect('room', 'a').ready, actors.connect('room', 'a').ready])
  assert.equal(new Set((await actors.call('room', 'a', 'names')) as string[]).size, 2)
})

test('a double click on pay charges once', async (t) => {
  const actors = await open(t, 'pay.ts')
  let charges = 0
  services.mail = () => `receipt ${++charges}`
  await Promise.all([twice(() => actors.call('till', 'a', 'pay', [30])), actors.settle()])
  assert.deepEqual([charges, await actors.call('till', 'a', 'receipt')], [1, 'receipt 1'])
})

test('pay sends one key and charges once, also after an outage and a resend', async (t) => {
  const actors = await open(t, 'pay.ts')
  const keys = new Set<string>()
  let charges = 0
  services.mail = (_: number, key: string) => keys.add(key) && assert.fail('the payment service is down')
  for (const _ of ['click', 'click'])
    await Promise.all([assert.rejects(actors.call('till', 'a', 'pay', [30])), actors.advance(day)])
  services.mail = (_: number, key: string) => keys.add(key) && `receipt ${++charges}`
  await Promise.all([actors.call('till', 'a', 'pay', [30]), actors.settle()])
  const { letters } = await actors.deadLetters.list()
  for (const letter of letters) await assert.rejects(actors.deadLetters.resend(letter), { code: 'actors.stale_retry' })
  await actors.settle()
  assert.deepEqual([keys.size, charges, await actors.call('till', 'a', 'receipt')], [1, 1, 'receipt 1'])
  assert.equal(letters.length, 2)
})

test('the order is paid exactly if it was charged, wherever it is cancelled', async (t) => {
  const actors = await open(t, 'orders.ts')
  const log: string[] = []
  let statusAtCancel: Promise<unknown>
  services.mail = (what: string) => turns(3).then(() => log.push(what))
  async function place(id: string): Promise<void> {
    services.onCancelled = () => (statusAtCancel = actors.call('order', id, 'status'))
    await actors.call('order', id, 'place', [30])
    await actors.call('order', id, 'approve')
  }
  t.after(() => delete services.onCancelled)
  await cancelEverywhere(actors, 'order', place, async (id) => {
    assert.deepEqual(log.splice(0), (await actors.call('order', id, 'status')) === 'paid' ? ['charging'] : [])
    return (await statusAtCancel) === 'paid'
  })
  await twice(() => place('whole'))
  await actors.advance(8 * day)
  assert.deepEqual(log, ['charging', 'mailing'])
})

test('the saga leaves all parts booked or none, wherever it is cancelled', async (t) => {
  const actors = await open(t, 'trip.ts')
  let booked: string[] = []
  services.book = (_: string, part: string) => turns(6).then(() => booked.push(part))
  services.release = (_: string, part: string) => (booked = booked.filter((other) => other !== part))
  await cancelEverywhere(
    actors,
    'trip',
    (id) => actors.call('trip', id, 'begin'),
    async (id) => {
      await turns(6)
      const isBooked = (await actors.call('trip', id, 'status')) === 'booked'
      assert.deepEqual(booked.splice(0), isBooked ? ['flight', 'hotel', 'car'] : [])
      return isBooked
    },
  )
})

test('the campaign begins no mail after Cancel, wherever that comes', async (t) => {
  const source = recipesOf('actor-runs.md', 'ts').find((text) => text.startsWith('// campaign.ts'))!
  writeFileSync(join(folder, 'short-pages.ts'), replaced(source, '100', '4'))
  const actors = await open(t, 'short-pages.ts')
  const people = [...'abcdefghij']
  const log: string[] = []
  services.mail = (person: string) => log.push(person) && turns(2)
  services.onCancelled = () => log.push('cancelled')
  await cancelEverywhere(
    actors,
    'campaign',
    (id) => actors.call('campaign', id, 'begin', [people]),
    async (id) => {
      assert.deepEqual(log, [...people.slice(0, log.length - 1), 'cancelled'])
      log.length = 0
      return (await actors.call('campaign', id, 'progress')) === people.length
    },
  )
})

test('the campaign mails each of 5,000 people once', async (t) => {
  const actors = await open(t, 'campaign.ts')
  const people = Array.from({ length: 5000 }, (_, n) => `person${n}@example.com`)
  const mailed: string[] = []
  services.mail = (person: string) => void mailed.push(person)
  await twice(() => actors.call('campaign', 'a', 'begin', [people]))
  // One `settle` waits for 30 s, which a loaded machine may exceed.
  for (let before = -1; before < mailed.length; ) {
    before = mailed.length
    await actors.settle().catch((error) => assert.equal(error.code, 'actors.not_settled'))
  }
  assert.deepEqual([mailed, await actors.call('campaign', 'a', 'progress'), actors.errors], [people, 5000, []])
})

test('a test of the application can wait while calls and reminders are queued behind a sleeping holder', async (t) => {
  const Desk = defineActor({
    name: 'desk',
    state: () => ({ served: 0 }),
    exclusive: ['serve'],
    methods: {
      serve: (ctx) => ctx.sleep(day).then(() => ++ctx.state.served),
      begin(ctx) {
        ctx.start('serve')
        ctx.remind('serve', { after: 1 })
      },
    },
  })
  const actors = await testActors({ actors: [Desk] })
  t.after(() => actors.close())
  await actors.get(Desk, 'a').begin()
  await Promise.all([assert.rejects(actors.get(Desk, 'a').serve(), { code: 'actors.busy' }), actors.advance(3 * day)])
  assert.deepEqual((await actors.inspect(Desk, 'a')).state, { served: 2 })
})

test('the methods of the account wait for days without keeping other calls out', async (t) => {
  const actors = await open(t, 'account.ts')
  const call = (method: string, ...args: unknown[]) => actors.call('account', 'a', method, args)
  const log: unknown[] = []
  let tries = 0
  services.mail = (text: string) => log.push(text)
  services.book = () => ++tries === 3 || assert.fail('declined')
  for (const method of ['collect', 'upgrade']) call(method).catch(() => {})
  for (const text of ['one', 'two']) await actors.advance(1000).then(() => call('schedule', text))
  await actors.call('review', 'a', 'decide', [true])
  await actors.advance(1000)
  assert.deepEqual((await actors.inspect('account', 'a')).state, { status: 'upgraded' })
  await actors.advance(4 * day)
  assert.deepEqual([log, tries, actors.errors], [['one', 'two'], 3, []])
})

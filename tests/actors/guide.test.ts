/** The whole examples of docs/actors.md and docs/actor-runs.md do what the guides say. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, type TestContext, test } from 'node:test'
import { TerminalError } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'
import { projectOf, saveRecipes } from '../hosts/recipes.ts'
import { root } from '../support/files.ts'
import { eventually } from '../support/wait.ts'

// The examples import the package by its name, so they need a folder inside the repository.
mkdirSync(join(root, '.cache'), { recursive: true })
const folder = mkdtempSync(join(root, '.cache/guide-'))
after(() => rmSync(folder, { recursive: true }))
saveRecipes('actor-runs.md', folder)
const names = ['book', 'release', 'mail'].map((name) => `export const ${name} = (...args) => services.${name}(...args)`)
writeFileSync(join(folder, 'services.ts'), ['export const services = {}, sessions = {}', ...names].join('\n'))
const { services, sessions } = await import(join(folder, 'services.ts'))

async function open(t: TestContext, file: string) {
  const actors = await testActors({ actors: Object.values(await import(join(folder, file))) })
  t.after(() => actors.close())
  return actors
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
  const cancelled = actors.call('campaign', 'a', 'cancel')
  for (const [index, end] of [...mails.entries()]) {
    end()
    await eventually(async () => Object((await actors.inspect('campaign', 'a')).state).sent === index + 1)
  }
  await cancelled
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

/** Failures and their repair: dead letters, interrupted attempts, and types and methods that are removed and added. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { dropDeadLetter, listDeadLetters, purgeType, resendDeadLetter, storedTypes } from './admin.ts'
import { type ActorContext, type ActorType, type DeadLetter, defineActor, TerminalError } from './api/index.ts'
import { Counter, outcomeOf, type State, scripted, World } from './world-suite.ts'

test('a terminal error and the policy of a method end the retries, and onDeadLetter runs once for each letter', async (t) => {
  const runs = { run: 0, other: 0, terminal: 0 }
  const heard: string[] = []
  let hookRuns = 0
  const { type, script } = scripted({
    attempts: 3,
    retry: { other: { attempts: 2, retryDelay: 5000 } },
    onDeadLetter(_: unknown, letter: DeadLetter) {
      if (hookRuns++ === 0) throw new Error('the hook is retried as well')
      heard.push(`${letter.source}: ${letter.method}`)
    },
  })
  const failing = (name: keyof typeof runs) =>
    script(() => {
      runs[name]++
      throw name === 'terminal' ? new TerminalError('no such card') : new Error('down')
    })
  const world = new World(t)
  const actors = await world.open([type])
  await actors.get(type, 'a').run(
    script((ctx) => {
      ctx.send(type, 'b').run(failing('terminal'))
      ctx.remind('run', { after: 1, args: [failing('run')] })
      ctx.remind('other', { after: 1, args: [failing('other')] })
    }),
  )
  await world.pass(4000)
  assert.deepEqual(runs, { run: 3, other: 1, terminal: 1 })
  await world.pass(2000)
  assert.equal(runs.other, 2)
  assert.deepEqual(heard, ['message from s/a: run', 'reminder run: run', 'reminder other: other'])
})

test('dead letters are listed across actors page by page, and each is resent or dropped once', async (t) => {
  let isDown = true
  const Mailer = defineActor({
    name: 'mailer',
    attempts: 1,
    state: () => [] as string[],
    methods: {
      queue: (ctx, text: string) => ctx.remind(text, { method: 'mail', after: 0, args: [text] }),
      mail(ctx, text: string) {
        assert.ok(!isDown)
        ctx.state.push(text)
      },
    },
  })
  const world = new World(t)
  const { actors, router } = await world.host([Mailer, { ...Mailer, name: 'other' }])
  for (const id of ['a', 'b/c', 'd']) for (const text of ['x', 'y']) await actors.get(Mailer, id).queue(text)
  await actors.call('other', 'a', 'queue', ['z'])
  await world.pass(100)
  const found = []
  let cursor: string | undefined
  do {
    const page = await listDeadLetters(router, { type: 'mailer', limit: 4, cursor })
    found.push(...page.letters)
    cursor = page.cursor
  } while (cursor !== undefined)
  assert.deepEqual(found.map(({ actor, args }) => actor + args).sort(), ['ax', 'ay', 'b/cx', 'b/cy', 'dx', 'dy'])

  isDown = false
  const actor = { type: 'mailer', id: 'b/c' }
  const [x, y] = (await listDeadLetters(router, actor)).letters.map(({ id }) => id)
  const repairs = [resendDeadLetter, resendDeadLetter, dropDeadLetter].map((repair) => repair(router, actor, x))
  assert.deepEqual(await Promise.all([...repairs, dropDeadLetter(router, actor, y)]), [true, false, false, true])
  await world.pass(100)
  assert.deepEqual((await actors.inspect(Mailer, 'b/c')).state, ['x'])
  assert.equal((await listDeadLetters(router)).letters.length, 5)
  assert.equal(await outcomeOf(resendDeadLetter(router, actor, '1e3')), 'actors.bad_argument')
})

test('an attempt that outlives its leader counts, for a reminder and for a message', async (t) => {
  const { type, script } = scripted({ attempts: 2 })
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type])
  const runs: string[] = []
  const hang = script((ctx) => new Promise(() => runs.push(ctx.id)))
  await actors.get(type, 'r').run(
    script((ctx) => {
      ctx.remind('run', { after: 1, args: [hang] })
      ctx.send(type, 'm').run(hang)
    }),
  )
  for (let round = 0; round < 4; round++) {
    await world.pass(2000)
    changeLeader()
  }
  assert.deepEqual(runs.sort(), ['m', 'm', 'r', 'r'])
  for (const id of ['m', 'r']) {
    assert.deepEqual(
      (await actors.inspect(type, id)).deadLetters.map(({ error }) => error.code),
      ['actors.interrupted'],
    )
  }
})

test('an embedded reminder that ends its process at once becomes a dead letter, and its neighbours run', async (t) => {
  const { type, script } = scripted({ attempts: 2 })
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type])
  let crashes = 0
  const crash = script(() => {
    crashes++
    world.clock.stepWall(1)
    changeLeader()
    throw new Error('nobody is left to record this')
  })
  const count = script((ctx) => ctx.state.n++)
  for (const [id, work] of Object.entries({ poison: crash, a: count, b: count })) {
    await actors
      .get(type, id)
      .run(script((ctx) => ctx.remind('run', { after: id === 'poison' ? 10 : 11, args: [work] })))
  }
  await world.pass(5000)
  // Attempts are recorded before they run only after a restart, so the first crash is not counted.
  assert.deepEqual([crashes, (await actors.inspect(type, 'poison')).deadLetters.length], [3, 1])
  assert.deepEqual(
    (await actors.query(type, { ids: ['a', 'b'] })).actors.map(({ value }) => value.n),
    [1, 1],
  )
})

test('a reminder that onActivate cancels does not fire', async (t) => {
  const { type, script } = scripted({ onActivate: (ctx: ActorContext<State>) => ctx.cancelReminder('run') })
  const world = new World(t)
  const count = script((ctx) => ctx.state.n++)
  await (await world.open([type])).get(type, 'a').run(script((ctx) => ctx.remind('run', { every: 100, args: [count] })))
  const { state, reminders } = await (await world.downtime(200, [type])).inspect(type, 'a')
  assert.deepEqual([state, reminders], [{ n: 0 }, []])
})

const Account = defineActor({
  name: 'account',
  attempts: 1,
  state: () => ({ n: 0 }),
  methods: {
    bonus: (ctx) => ++ctx.state.n,
    plan(ctx): void {
      ctx.remind('bonus', { after: 1000 })
      ctx.keys.set('k', 1)
    },
    pay: (ctx, id: string): void => ctx.send(Account, id).bonus(),
  },
})
const older: ActorType = { ...Account, methods: { pay: Account.methods.pay } }

test('messages and reminders for a missing method wait for it without a write, and then run once', async (t) => {
  const world = new World(t)
  const { actors, deploy } = await world.host([Account])
  await actors.get(Account, 'a').plan()
  const paid = actors.get(Account, 'boss').pay('a')
  deploy([older])
  await paid
  await world.pass(2000)
  const revision = actors.store.owner.revision
  await world.pass(30_000)
  assert.equal(actors.store.owner.revision, revision)
  deploy([Account])
  await world.pass(500)
  const { state, deadLetters } = await actors.inspect(Account, 'a')
  assert.deepEqual([state, deadLetters], [{ n: 2 }, []])
})

test('a retired type causes no writes, is counted, and can be purged with the messages to it', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, router, deploy } = await world.host([Account, Counter, type])
  await Promise.all(Array.from({ length: 450 }, (_, id) => actors.get(Account, String(id)).plan()))
  await actors.get(Counter, 'kept').add(1)
  assert.equal(await outcomeOf(purgeType(router, 'account')), 'actors.still_hosted')
  const sent = actors.get(type, 'a').run(script((ctx) => ctx.send(Account, 'x').bonus()))
  deploy([Counter, type])
  await sent
  const { owner } = actors.store
  const revision = owner.revision
  await world.pass(30_000)
  assert.equal(owner.revision, revision)
  assert.deepEqual(await storedTypes(router), [
    { name: 'account', actors: 450 },
    { name: 'counter', actors: 1 },
  ])
  assert.deepEqual(await purgeType(router, 'account'), { actors: 450, messages: 1 })
  // The two remaining keys are the counter's state record and its entry in the index of actors.
  assert.equal(actors.store.stats().keysLive, 2)
})

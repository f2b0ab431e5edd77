/** Reminders and messages: their times, retries and dead letters. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day, hour } from '@orbitkv/base'
import { type ActorType, defineActor, type ReminderOptions } from './api/index.ts'
import { Counter, scripted, World } from './world-suite.ts'

const Alarm = defineActor({
  name: 'alarm',
  state: () => ({ times: [] as number[], notes: [] as string[] }),
  attempts: 3,
  methods: {
    set(ctx, options: ReminderOptions, name = 'ring') {
      ctx.remind(name, options)
    },
    cancel: (ctx) => ctx.cancelReminder('ring'),
    ring: (ctx) => ctx.state.times.push(ctx.now()),
    snooze(ctx) {
      if (ctx.state.times.push(ctx.now()) < 3) ctx.remind('snooze', { after: 0 })
    },
    note(ctx, text: string) {
      ctx.state.notes.push(text)
      if (text === 'poison') throw new Error('cannot take this')
      return text === 'hang' ? new Promise(() => {}) : undefined
    },
    tell(ctx, id: string, texts: string[]): void {
      for (const text of texts) ctx.send(Alarm, id).note(text)
    },
    count: (ctx) => ctx.send(Counter, 'c').add(1),
    read: (ctx) => ctx.state,
  },
})

async function open(t: ConstructorParameters<typeof World>[0], types: ActorType[] = [Alarm]) {
  const world = new World(t)
  await world.open(types)
  const start = world.clock.now()
  const alarm = (id = 'a') => world.actors.get(Alarm, id)
  const times = async (id?: string) => (await alarm(id).read()).times.map((time) => time - start)
  return { world, alarm, times }
}

test('reminders fire on time, repeat, and can be replaced, cancelled and set again from their method', async (t) => {
  const { world, alarm, times } = await open(t)
  await alarm('soon').set({ after: 3 })
  await alarm('every').set({ after: 50, every: 200 })
  await alarm('replaced').set({ after: 100 })
  await alarm('replaced').set({ after: 300 })
  await alarm('cancelled').set({ after: 100 })
  await alarm('cancelled').cancel()
  await alarm('again').set({ after: 660 }, 'snooze')
  await world.pass(700)
  const fired = await Promise.all(['soon', 'every', 'replaced', 'cancelled'].map(times))
  assert.deepEqual(fired, [[3], [50, 250, 450, 650], [300], []])
  assert.equal((await times('again')).length, 3)
  assert.deepEqual((await world.actors.inspect(Alarm, 'soon')).reminders, [])
})

test('a reminder years ahead waits, and each late policy handles a downtime', async (t) => {
  const { world, alarm, times } = await open(t)
  await alarm('years').set({ after: 1000 * day })
  for (const late of ['once', 'all', 'skip'] as const) await alarm(late).set({ every: 100 * day, late })
  await alarm('grace').set({ every: 100 * day, late: 'skip', grace: 60 * day })
  await world.downtime(350 * day, [Alarm])
  const counts = async () =>
    (await Promise.all(['years', 'once', 'all', 'skip', 'grace'].map(times))).map((all) => all.length)
  assert.deepEqual(await counts(), [0, 1, 3, 0, 1])
  await world.downtime(50 * day, [Alarm])
  assert.deepEqual(await counts(), [0, 2, 4, 1, 2])
  await world.downtime(600 * day, [Alarm])
  assert.equal((await counts())[0], 1)
})

test('cron follows its time zone across daylight saving', async (t) => {
  const { world, alarm } = await open(t)
  const next = async (id: string) => new Date((await world.actors.inspect(Alarm, id)).reminders[0].at).toISOString()
  await alarm('utc').set({ cron: '30 9 * * MON' })
  await alarm('berlin').set({ cron: '0 9 * * *', timeZone: 'Europe/Berlin' })
  await alarm('often').set({ cron: '*/20 * * * *', timeZone: 'Europe/Berlin' })
  assert.deepEqual([await next('utc'), await next('berlin')], ['2024-01-01T09:30:00.000Z', '2024-01-01T08:00:00.000Z'])
  await world.downtime(Date.parse('2024-03-30T12:00Z') - world.clock.now(), [Alarm])
  assert.equal(await next('berlin'), '2024-03-31T07:00:00.000Z')
  // Daylight saving time has just ended, and the clock is in the second occurrence of the repeated local hour.
  await world.downtime(Date.parse('2024-10-27T01:10Z') - world.clock.now(), [Alarm])
  const waitMs = Date.parse(await next('often')) - world.clock.now()
  assert.ok(waitMs > 0 && waitMs <= hour, `${waitMs} ms`)
})

test('messages arrive once and in order; one that always fails becomes a dead letter', async (t) => {
  const { world, alarm } = await open(t)
  const many = Array.from({ length: 250 }, (_, index) => String(index))
  await alarm('a').tell('b', ['first', 'poison', ...many])
  await alarm('c').tell('b', ['unrelated'])
  await alarm('r').set({ method: 'note', args: ['poison'], after: 0 })
  await world.pass(50)
  assert.deepEqual((await alarm('b').read()).notes.sort(), ['first', 'unrelated'])
  await world.downtime(0, [Alarm])
  await world.pass(500)
  assert.deepEqual((await alarm('b').read()).notes.slice(2), many)
  for (const [id, source] of Object.entries({ b: 'message from alarm/a', r: 'reminder ring' })) {
    const { deadLetters, reminders } = await world.actors.inspect(Alarm, id)
    const letters = deadLetters.map((letter) => [letter.source, letter.args, letter.error.code])
    assert.deepEqual([letters, reminders], [[[source, ['poison'], 'actors.method_failed']], []])
  }
  assert.equal((await world.actors.inspect(Alarm, 'a')).outbox, 0)
  assert.equal(world.errors.filter(({ message }) => /gave up .* cannot take this/.test(message)).length, 2)
})

test('a dead letter that would exceed the value limit loses its arguments, and holds up no later message', async (t) => {
  const Strict = defineActor({
    name: 'strict',
    state: () => ({ taken: 0 }),
    attempts: 1,
    methods: {
      tell(ctx, lengths: number[]): void {
        for (const length of lengths) ctx.send(Strict, 'b').take('x'.repeat(length))
      },
      take(ctx, text: string) {
        if (text.length > 1) throw new Error('too long')
        return ++ctx.state.taken
      },
    },
  })
  const world = new World(t)
  const actors = await world.open([Strict], { store: { valueBytesMax: 4096 } })
  await actors.get(Strict, 'a').tell([4000, 1])
  await world.pass(500)
  assert.equal(await actors.get(Strict, 'b').take(''), 2)
  const [{ args, error }] = (await actors.inspect(Strict, 'b')).deadLetters
  assert.deepEqual([args, world.errors.length], [[], 1])
  assert.match(error.message, /too long .*valueBytesMax/)
})

test('a stuck actor with many due reminders delays no other', async (t) => {
  const types = [defineActor({ ...Alarm, timeout: 2000, attempts: 1 })]
  const { world, alarm, times } = await open(t, types)
  const sets = Array.from({ length: 1200 }, (_, i) => alarm('stuck').set({ method: 'ring', after: 20 }, `r${i}`))
  await Promise.all([
    ...sets,
    alarm('stuck').set({ method: 'note', args: ['hang'], after: 10 }),
    alarm().set({ after: 100 }),
  ])
  await world.pass(200)
  assert.deepEqual(await times(), [100])
  await world.pass(4000)
  assert.equal((await times('stuck')).length, 1200)
})

test('messages and reminders of a type that is not hosted wait for it, messages for 30 days', async (t) => {
  const { world, alarm, times } = await open(t, [Alarm, Counter])
  await alarm().set({ after: 1000 })
  await Promise.all([alarm().count(), world.actors.close()])
  await world.downtime(2000, [])
  await world.pass(500)
  await world.downtime(20_000, [Alarm, Counter])
  assert.deepEqual([(await times()).length, await world.actors.get(Counter, 'c').read()], [1, 1])

  await Promise.all([alarm().count(), world.actors.close()])
  const actors = await world.downtime(31 * day, [Alarm, Counter])
  assert.equal((await actors.inspect(Alarm, 'a')).deadLetters[0].error.code, 'actors.message_expired')
  assert.equal(await actors.get(Counter, 'c').read(), 1)
})

test('a recurring reminder that onActivate sets fires, although each firing activates the actor', async (t) => {
  for (const schedule of [{ every: 1000 }, { every: 1000, after: 1000 }, { cron: '* * * * * *' }]) {
    const Job = defineActor({ ...Counter, onActivate: (ctx) => ctx.remind('add', { ...schedule, args: [1] }) })
    const world = new World(t)
    const actors = await world.open([Job], { idleTimeout: 200 })
    await actors.get(Job, 'a').read()
    await world.pass(3050)
    assert.deepEqual((await actors.inspect(Job, 'a')).state, { n: 3 })
  }
})

test('keep leaves an unchanged reminder alone, and an actor reads its reminders with its own changes', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actor = (await world.open([type])).get(type, 'a')
  const dueIn = async (options: object, cancelled = 'none') => {
    const set = script((ctx) => {
      ctx.cancelReminder(cancelled)
      ctx.remind('run', { every: 9000, args: [0], ...options })
      return ctx.reminders().map(({ name, at }) => `${name} ${at - ctx.now()}`)
    })
    await world.pass(100)
    return actor.run(set)
  }
  await actor.run(script((ctx) => ctx.remind('other', { after: 5000, args: [0] })))
  assert.deepEqual(await dueIn({ keep: true }), ['other 4900', 'run 9000'])
  assert.deepEqual(await dueIn({ keep: true }, 'other'), ['run 8900'])
  assert.deepEqual(await dueIn({}), ['run 9000'])
  assert.deepEqual(await dueIn({ keep: true, args: [1] }), ['run 9000'])
  assert.deepEqual(await dueIn({ keep: true, args: [1] }, 'run'), ['run 9000'])
  await assert.rejects(dueIn({ keep: true, every: undefined, after: 1 }), { code: 'actors.bad_argument' })
})

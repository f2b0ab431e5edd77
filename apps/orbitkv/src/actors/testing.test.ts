/** `testActors`: time moves only when told to, and everything that falls due runs at its own time. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { defineActor } from '../actors.ts'
import { testActors } from './testing.ts'

const dayMs = 24 * 60 * 60 * 1000

const Log = defineActor({
  name: 'log',
  state: (): string[] => [],
  attempts: 3,
  retryDelay: 1000,
  onDisconnect: (ctx) => ctx.state.push('left'),
  methods: {
    plan(ctx) {
      ctx.remind('report', { cron: '0 9 * * MON' })
      ctx.remind('fail', { after: 250 })
    },
    async report(ctx): Promise<void> {
      await sleep(5)
      ctx.send(Log, 'inbox').note(new Date(ctx.now()).toISOString())
    },
    fail() {
      throw new Error('always')
    },
    note: (ctx, text: string) => ctx.state.push(text),
    read: (ctx) => ctx.state,
  },
})

test('advance fires reminders at their times, delivers messages and runs retries', async (t) => {
  const actors = await testActors({ actors: [Log], now: new Date('2030-01-01') })
  t.after(() => actors.close())
  const start = actors.now()
  await actors.get(Log, 'a').plan()
  await actors.advance(3249)
  assert.deepEqual([actors.now() - start, actors.errors.length], [3249, 0])
  await actors.advance(1)
  assert.match(String(actors.errors), /log\/a gave up the reminder fail/)
  await actors.advance(15 * dayMs)
  assert.deepEqual(await actors.get(Log, 'inbox').read(), ['2030-01-07T09:00:00.000Z', '2030-01-14T09:00:00.000Z'])
  assert.equal(actors.now() - start, 15 * dayMs + 3250)
  assert.equal((await actors.inspect(Log, 'a')).lease, undefined)
  await assert.rejects(actors.advance(-1), { code: 'actors.bad_argument' })
  await assert.rejects(testActors(undefined as never), { code: 'actors.bad_argument' })
})

test('an open connection lasts through any time, and a closed one ends', async (t) => {
  const actors = await testActors({ actors: [Log] })
  t.after(() => actors.close())
  const connection = actors.connect(Log, 'a')
  await connection.ready
  for (let day = 0; day < 5; day++) await actors.advance(dayMs)
  assert.deepEqual(await connection.actor.read(), [])
  connection.close()
  await actors.advance(4000)
  assert.deepEqual(await connection.actor.read(), ['left'])
})

test("the test runner's fake timers do not stop the actors", async (t) => {
  t.mock.timers.enable()
  const Alarm = defineActor({
    name: 'alarm',
    state: () => ({ rings: 0 }),
    methods: { set: (ctx) => ctx.remind('ring', { after: 1000 }), ring: (ctx) => ++ctx.state.rings },
  })
  const actors = await testActors({ actors: [Alarm] })
  await actors.get(Alarm, 'a').set()
  await actors.advance(2000)
  assert.deepEqual((await actors.inspect(Alarm, 'a')).state, { rings: 1 })
  await actors.close()
})

for (const reentrant of [false, true]) {
  test(`time advances while a method or step waits for a sleeping run, with reentrant: ${reentrant}`, async (t) => {
    const Job = defineActor({
      name: 'job',
      state: () => ({}),
      reentrant,
      timeout: 6000,
      methods: {
        outer: (ctx, ms: number): Promise<number> => ctx.step('call', () => ctx.call(Job, 'b').inner(ms)),
        inner: (ctx, ms: number): Promise<number> => ctx.call(Job, 'c').nap(ms),
        async nap(ctx, ms: number): Promise<number> {
          await ctx.sleep(ms)
          return ctx.step('work', () => sleep(5).then(() => ctx.now()))
        },
      },
    })
    const actors = await testActors({ actors: [Job], now: new Date(0) })
    t.after(() => actors.close())
    const job = actors.get(Job, 'a')
    const [time] = await Promise.all([job.outer(300), actors.advance(1000)])
    assert.equal(time, 300)
    const [later] = await Promise.all([job.inner(dayMs), actors.advance(dayMs)])
    assert.equal(later, 1000 + dayMs)
  })
}

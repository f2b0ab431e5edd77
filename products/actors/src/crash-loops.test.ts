/** Embedded actor code that crashes its own process. Everything that the store has not written to a file is lost. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { hasCode } from '@orbitkv/base'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type ActorContext, defineActor } from './api/index.ts'
import { keyspaces } from './storage/keys.ts'
import { World } from './world-suite.ts'

type Context = ActorContext<{ n: number }>

const startsMax = 8
/** More than the scheduler starts from one lane in one turn of the event loop. */
const backlog = 300

function crashingWorld(t: TestContext, attempts = 2) {
  const disk = new SimulatedDisk()
  const world = new World(t, disk)
  let crashes = 0
  let closed: Promise<unknown> | undefined

  function crash(): never {
    crashes++
    disk.crash({ mode: 'keep-all' })
    closed = world.actors.close().catch(() => {})
    throw new Error('nobody is left to record this')
  }

  const definition = {
    attempts,
    state: () => ({ n: 0 }),
    methods: {
      plan: (ctx: Context, after: number, method = 'work') => ctx.remind(method, { after }),
      slowWork: (ctx: Context) => world.clock.sleep(20).then(() => ++ctx.state.n),
      fanOut(ctx: Context, ids: string[]): void {
        for (const id of ids) ctx.send(types[0], id).work()
      },
      work: (ctx: Context) => (ctx.id === 'poison' ? crash() : ++ctx.state.n),
    },
    onDisconnect: (ctx: Context) => void (ctx.id === 'poison' ? crash() : ++ctx.state.n),
  }
  const types = ['a', 'b', 'c'].map((name) => defineActor({ name, ...definition }))

  /** Restarts the process after each crash, until it stays up for `upMs`. Returns the number of crashes. */
  async function supervise(upMs: number): Promise<number> {
    for (let starts = 0; starts < startsMax; starts++) {
      const before = crashes
      world.clock.stepWall(1)
      await world.host(types)
      await world.pass(upMs).catch((error) => assert.ok(crashes > before, error))
      if (crashes === before) return crashes
      await closed
    }
    assert.fail(`still crashing after ${startsMax} starts`)
  }

  const deadLetters = async () =>
    (await world.actors.deadLetters.list()).letters.map(({ actor, error }) => `${actor} ${error.code}`)
  const total = async (type: string) =>
    (await world.actors.query(type)).actors.reduce((sum, { value }) => sum + Object(value).n, 0)
  return { world, types, supervise, deadLetters, total }
}

const ids = Array.from({ length: backlog }, (_, index) => String(index))

test('an overdue reminder that crashes the process is counted, behind the backlogs of other types', async (t) => {
  const { world, types, supervise, deadLetters, total } = crashingWorld(t)
  const { actors } = await world.host(types)
  await Promise.all(['a', 'b'].flatMap((type) => ids.map((id) => actors.call(type, id, 'plan', [10]))))
  await actors.call('c', 'poison', 'plan', [11])
  await actors.close()
  world.clock.stepWall(100)
  assert.equal(await supervise(1000), 2)
  assert.deepEqual(await deadLetters(), ['poison actors.interrupted'])
  assert.deepEqual([await total('a'), await total('b')], [backlog, backlog])
})

test('an overdue message that crashes the process is counted, at the end of a backlog', async (t) => {
  const { world, types, supervise, deadLetters, total } = crashingWorld(t)
  const { actors } = await world.host(types)
  const sent = actors.call('b', 'sender', 'fanOut', [[...ids, 'poison']]).catch(() => {})
  await actors.close()
  await sent
  assert.equal(await supervise(1000), 2)
  assert.deepEqual(await deadLetters(), ['poison actors.interrupted'])
  assert.equal(await total('a'), backlog)
})

test('jobs that were running during a crash do not use up their attempts together with its cause', async (t) => {
  const { world, types, supervise, deadLetters, total } = crashingWorld(t, 6)
  const { actors } = await world.host(types)
  await Promise.all(ids.slice(0, 20).map((id) => actors.call('a', id, 'plan', [10, 'slowWork'])))
  await actors.call('a', 'poison', 'plan', [11])
  await actors.close()
  world.clock.stepWall(100)
  assert.equal(await supervise(2000), 6)
  assert.deepEqual(await deadLetters(), ['poison actors.interrupted'])
  assert.equal(await total('a'), 20)
})

test('a reminder that crashes the process is counted after the clock was set back', async (t) => {
  const { world, types, supervise, deadLetters } = crashingWorld(t)
  const { actors } = await world.host(types)
  await actors.call('a', 'poison', 'plan', [500])
  await actors.close()
  world.clock.stepWall(-3_600_000)
  assert.equal(await supervise(1000), 2)
  assert.deepEqual(await deadLetters(), ['poison actors.interrupted'])
})

test('a connection ends although its onDisconnect crashes the process', async (t) => {
  const { world, types, supervise, total } = crashingWorld(t)
  const actors = await world.open(types)
  for (const id of ['first', 'poison', 'second']) await actors.connect('a', id).ready
  await actors.close()
  assert.equal(await supervise(16_000), 3)
  assert.equal(await total('a'), 2)
  assert.equal(world.actors.store.owner.count(keyspaces.connections), 0)
  const reported = world.errors.filter((error) => hasCode(error, 'actors.interrupted'))
  assert.match(reported.join(), /onDisconnect of a\/poison/)
})

/** A state of a release before 0.12.0 does not record whether a property that it lacks is new or was removed. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { World } from '@orbitkv/actors/suite'
import { clusterVersions } from '@orbitkv/routing'
import { type ActorContext, defineActor, type RunContext } from 'orbitkv/actors'

type Context = ActorContext<Record<string, unknown>> & RunContext

const cartOf = (initial: object, options: object = {}) =>
  defineActor({
    name: 'cart',
    state: (): Record<string, unknown> => ({ ...initial }),
    methods: {
      read: (ctx) => ctx.state,
      set: (ctx, members: object) => void Object.assign(ctx.state, members),
      plan: (ctx) => ctx.remind('set', { after: 1000, args: [{ isReminded: true }] }),
      begin: (ctx) => void Object(ctx).start('pay'),
      async pay(ctx: Context) {
        await ctx.step('charge', () => {})
        await ctx.sleep(1000)
        ctx.state.isPaid = true
      },
    },
    ...options,
  })

/** Stores the actor as the last release did. The function that it returns deploys a definition. */
async function storeOld(t: TestContext, initial: object, methods: string[] = []) {
  const world = new World(t)
  let { actors, router } = await world.host([cartOf(initial)])
  router.clusterVersion = clusterVersions.actorRecords - 1
  await actors.call('cart', 'a', 'set', [{ n: 1 }])
  for (const method of methods) await actors.call('cart', 'a', method)
  await world.pass(10)
  return async (...definition: Parameters<typeof cartOf>) => {
    await actors.close()
    actors = (await world.host([cartOf(...definition)])).actors
    const read = () => actors.call('cart', 'a', 'read')
    return { world, actors, read, query: async () => (await actors.query('cart')).actors[0].value }
  }
}

const code = 'actors.missing_property'
const migrating = (members: object) => ({ version: 2, migrations: { 2: (old: object) => ({ ...members, ...old }) } })

test('an added property is refused until a migration gives it, and the work of the actor waits', async (t) => {
  const deploy = await storeOld(t, { n: 0 }, ['plan', 'begin'])
  const refusing = await deploy({ n: 0, tags: [] })
  const message = /cart\/a .* lacks tags,.* version to 2 .* 2: \(old\) => \(\{ tags: VALUE, \.\.\.old \}\)/
  for (const use of [refusing.read, refusing.query]) await assert.rejects(use(), { code, message })
  await refusing.world.pass(10_000)
  const { state, deadLetters } = await refusing.actors.inspect('cart', 'a')
  assert.deepEqual([state, deadLetters], [{ n: 1 }, []])
  const { world, read, query } = await deploy({ n: 0, tags: [] }, migrating({ tags: [] }))
  await world.pass(10_000)
  for (const use of [read, query]) assert.deepEqual(await use(), { n: 1, tags: [], isReminded: true, isPaid: true })
})

for (const options of [{}, { codec: 'superjson' }]) {
  test(`a removed property stays removed once a migration says so, with ${JSON.stringify(options)}`, async (t) => {
    const deploy = await storeOld(t, { n: 0 }, ['begin'])
    const initial = { n: 0, coupon: 'WELCOME' }
    const settled = { ...options, ...migrating({ coupon: undefined }) }
    await assert.rejects((await deploy(initial, options)).read(), { code })
    const { world, read, query } = await deploy(initial, settled)
    for (const use of [query, read]) assert.deepEqual(await use(), { n: 1 })
    await world.pass(10_000)
    const later = await deploy({ ...initial, tags: [] }, settled)
    for (const use of [later.query, later.read]) assert.deepEqual(await use(), { n: 1, isPaid: true, tags: [] })
  })
}

test('a migration that was written for another change settles nothing', async (t) => {
  const deploy = await storeOld(t, { n: 0 })
  const { read } = await deploy({ n: 0, price: 30, tags: [] }, migrating({ price: 30 }))
  await assert.rejects(read(), { code, message: /lacks tags,.* version to 3/ })
})

test('a member of a union that has the initial properties needs no migration', async (t) => {
  const deploy = await storeOld(t, { status: 'paid', receipt: 7 })
  assert.deepEqual(await (await deploy({ status: 'new' })).read(), { status: 'paid', receipt: 7, n: 1 })
})

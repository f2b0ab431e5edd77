/** Programs of releases 0.4.0 and 0.5.0 that infer a type from `actorsOf` or `testActors`. Both must go on compiling. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ActorContext, defineActor, type Methods, type RunContext } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'
import { type Actors, type ActorsWithRuns, actorsOf, type Client } from 'orbitkv/client'

declare const client: Client

interface Services {
  readonly actors: ReturnType<typeof actorsOf>
}

const Counter = defineActor({ name: 'counter', state: () => ({ n: 0 }), methods: { add: (ctx) => ++ctx.state.n } })
const visit = (page: string, actors = actorsOf(client)) => actors.call('counter', page, 'add')
const servicesOf = (actors: Actors): Services => ({ actors })

type Context = ActorContext<{ n: number }> & RunContext
const methods: Methods<{ n: number }, unknown, object, RunContext> = { nap: (ctx: Context) => ctx.sleep(1) }
defineActor({ name: 'sleeper', state: () => ({ n: 0 }), methods, onActivate: (ctx: Context) => ctx.start('nap') })
defineActor({
  name: 'alarm',
  state: () => ({}),
  methods: { stop: (ctx, names: string[]) => names.forEach(ctx.cancelReminder, ctx) },
})

test('a value of the type Actors fits a type that is inferred from actorsOf, which has runs', async (t) => {
  const hosted = await testActors({ actors: [Counter] })
  t.after(() => hosted.close())
  const actors: Actors = hosted
  assert.equal(await visit('home', actors), 1)
  const { runs }: ActorsWithRuns = servicesOf(actors).actors
  assert.equal(await runs.get({ type: 'counter', actor: 'home', id: 'none' }).then((run) => run?.status), undefined)
})

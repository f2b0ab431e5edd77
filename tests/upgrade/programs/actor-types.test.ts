/** Programs of releases 0.4.0 and 0.5.0 that infer a type from `actorsOf` or `testActors`. Both must go on compiling. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'
import { type Actors, type ActorsWithRuns, actorsOf, type Client } from 'orbitkv/client'

declare const client: Client

interface Services {
  readonly actors: ReturnType<typeof actorsOf>
}

const Counter = defineActor({ name: 'counter', state: () => ({ n: 0 }), methods: { add: (ctx) => ++ctx.state.n } })
const visit = (page: string, actors = actorsOf(client)) => actors.call('counter', page, 'add')
const servicesOf = (actors: Actors): Services => ({ actors })

test('a value of the type Actors fits a type that is inferred from actorsOf, which has runs', async (t) => {
  const hosted = await testActors({ actors: [Counter] })
  t.after(() => hosted.close())
  const actors: Actors = hosted
  assert.equal(await visit('home', actors), 1)
  const { runs }: ActorsWithRuns = servicesOf(actors).actors
  assert.equal(await runs.get({ type: 'counter', actor: 'home', id: 'none' }).then((run) => run?.status), undefined)
})

/** A call that the relay has repeated takes effect at most once, even if its first copy arrives last. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Call, type Endpoint, routingErrors } from '@orbitkv/routing'
import { serviceName } from './protocol.ts'
import { Relay } from './relay.ts'
import { scripted, World } from './world-suite.ts'

test('the reply to a repeated call is stored although the call changed nothing', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const actors = await world.open([type])
  const owner: Endpoint = Object(actors).endpoint
  const relay = new Relay(world.clock)
  const delayed: Call[] = []
  relay.attach({
    async call(call) {
      delayed.push(call)
      throw routingErrors.outcome_unknown({ reason: 'the connection was lost' })
    },
  })
  const args = `[${script((ctx) => ctx.state.n > 0 && ctx.state.n--)}]`
  const request = { kind: 'call', type: 's', id: 'a', method: 'run', args }
  const reply = relay.call({
    shard: 0,
    service: serviceName,
    request,
    consistency: 'strong',
    minRevision: 0,
    acknowledgement: 'quorum',
  })
  relay.attach(owner)
  assert.equal((await reply).value, 'false')
  await actors.get(type, 'a').run(script((ctx) => ++ctx.state.n))
  await owner.call(delayed[0])
  assert.deepEqual((await actors.inspect(type, 'a')).state, { n: 1 })
})

/** The search for expired leases goes on over several ticks, and misses none. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realRandomUint32 } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { openStore } from '../server-suite.ts'
import { Leases } from './leases.ts'
import { grantChange } from './records.ts'
import { State } from './state.ts'

test('a tick checks only some of many leases, and the next one goes on', async (t) => {
  const store = await openStore()
  const clock = new SimulatedClock()
  const host = hostStore(store, clock, assert.ifError)
  t.after(() => Promise.all([host.stop(), store.close()]))
  const state = State.open(store, realRandomUint32)
  store.owner.writeHousekeeping(
    Array.from({ length: 60_000 }, (_, i) => grantChange(BigInt(i + 1), i % 100 === 0 ? 2 : 60)),
  )
  const leases = new Leases(host.shard(0)!, state, realRandomUint32)
  clock.advance(2000)
  leases.expire()
  const left = leases.all().length
  assert.ok(59_400 < left && left < 60_000, `${left}`)
  leases.expire()
  assert.equal(leases.all().length, 59_400)
})

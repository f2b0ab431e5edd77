/** Expiry across restarts after the wall clock was wrong. */

import assert from 'node:assert/strict'
import { hour } from '@orbitkv/base'
import { storeTest } from './store-suite.ts'

const year = 365 * 24 * hour

for (const end of ['close', 'crash']) {
  storeTest(`after a clock that was ahead, downtime following a ${end} counts towards a ttl`, async (setup) => {
    const { clock, disk } = setup
    clock.stepWall(year)
    await setup.store.put('any', 'write')
    await setup.store.close()
    clock.stepWall(-year)
    const store = await setup.open()
    await store.put('short', 'x', { ttl: hour })
    await store.put('long', 'x', { ttl: 3 * hour })
    if (end === 'crash') disk.crash()
    await Promise.allSettled([store.close()])
    clock.stepWall(2 * hour)
    await setup.open()
    assert.deepEqual([setup.store.has('short'), setup.store.has('long')], [false, true])
    assert.equal(setup.store.stats().clockSkewMs, year)
    await setup.store.close()
    clock.stepWall(-2 * hour)
    assert.equal((await setup.open()).has('short'), false, 'an expired key does not return')
  })
}

for (const remainingMs of [0, hour]) {
  storeTest(
    `correcting a clock that was years behind to within ${remainingMs} ms expires nothing early`,
    async (setup) => {
      await setup.store.put('any', 'write')
      setup.clock.stepWall(-10 * year)
      await setup.store.put('token', 'x', { ttl: hour })
      await setup.store.close()
      setup.clock.stepWall(10 * year - remainingMs)
      assert.equal((await setup.open()).has('token'), true)
    },
  )
}

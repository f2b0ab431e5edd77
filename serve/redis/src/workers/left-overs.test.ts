/** After a split, a shard holds keys of other shards until it has swept them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { putChange } from '@orbitkv/engine'
import { slotsOfShard } from '@orbitkv/routing'
import { redisKeyspace } from '../collections/keyspaces.ts'
import { startTestWorkers } from './workers-suite.ts'

for (const count of [10, 3000]) {
  test(`DBSIZE and KEYS leave out ${count} keys that wait for the sweep`, async () => {
    const workers = await startTestWorkers()
    const [[host], [{ owner }]] = [workers.hosts, workers.stores]
    host.register({ name: 'slow', start: () => ({ sweep: () => [new Promise<void>(() => {})] }) })
    const split = host.changeOwnership(host.shard(0)!, () => ({ ...slotsOfShard(0, 2), isSwept: false }))
    await Promise.all([split, workers.pass(100)])
    const client = await workers.connect()
    // The sweep has reached the slow service by now, so these keys stay.
    const keys = Array.from({ length: count }, (_, at) => Buffer.from(workers.keyOf(1, `moved${at}`)))
    owner.write(keys.map((key) => putChange(redisKeyspace, key, key)))
    await client.call('MSET', workers.keyOf(0), '', workers.keyOf(1), '')
    assert.equal(await client.call('DBSIZE'), ':2\r\n')
    assert.match(await client.call('KEYS', '*'), /^\*2\r\n/)
    await workers.close()
  })
}

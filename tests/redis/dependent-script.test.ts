/** A script in which each of 200 commands depends on the reply of another shard to the one before. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startTestWorkers } from '@orbitkv/redis/simulation-suite'

test('a script that finishes on one shard finishes on two', async (t) => {
  const workers = await startTestWorkers()
  t.after(() => workers.close())
  const client = await workers.connect()
  const chain = "for i = 1, 200 do assert(redis.call('INCR', ARGV[1]) == i) end return 200"
  assert.equal(await client.say(`EVAL "${chain}" 1 ${workers.keyOf(0)} ${workers.keyOf(1)}\r\n`, 1000), ':200\r\n')
})

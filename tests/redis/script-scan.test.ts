/** A script that pages through the keys with SCAN, as Rspamd's expiry of tokens does. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startTestWorkers } from '@orbitkv/redis/simulation-suite'

test('a script that scans every key on one shard does so on two', async (t) => {
  const workers = await startTestWorkers()
  t.after(() => workers.close())
  const client = await workers.connect()
  await client.say(`MSET ${workers.keyOf(0)} 1 ${workers.keyOf(1)} 1\r\n`, 1000)
  const scan = "local n, page = 0, {0} repeat page = redis.call('SCAN', page[1]) n = n + #page[2] until page[1] == '0'"
  assert.equal(await client.say(`EVAL "${scan} return n" 0\r\n`, 1000), ':2\r\n')
})

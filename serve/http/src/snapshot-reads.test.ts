/** Reads at a snapshot whose revision the shard has not published yet, as happens on a new leader. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { putChange } from '@orbitkv/engine'
import { openShards } from './server-suite.ts'

test('a read waits for the commit of its snapshot, and fails only if the log lacks that revision', async (t) => {
  const { host, stores } = await openShards(t)
  const key = Buffer.from('key')
  const read = (at: number) =>
    host.call({
      shard: 0,
      service: 'kv',
      request: { kind: 'get', key, at },
      consistency: 'strong',
      acknowledgement: 'quorum',
      minRevision: at,
    })
  stores[0].owner.write([putChange(0, key, Buffer.from('1'))])
  assert.equal(stores[0].publishedRevision, 0)
  assert.equal(((await read(1)).value as { revision: number }).revision, 1)
  await assert.rejects(read(2), { code: 'engine.not_yet' })
})

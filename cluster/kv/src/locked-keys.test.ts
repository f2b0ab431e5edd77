/** The names of locks travel between nodes, so releases must agree on them. Spec: docs/formats/transactions-v1.md */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { lockedKeysOf } from './locked-keys.ts'

test('keys, index entries, unique values and ranges have their golden names', () => {
  const bytes = (text: string) => Buffer.from(text, 'latin1')
  const keyspace = { name: 'users', keyCodec: 'utf8' }
  const index = { name: 'byEmail', version: 1, unique: true }
  const updates = [{ ...index, before: [bytes('old')], after: [bytes('new')] }]
  const mutations = [{ key: bytes('rawé') }, { keyspace, key: bytes('u1'), indexed: { updates } }]
  const reads = [
    { keyspace, key: bytes('u2') },
    { keyspace, index, claimed: bytes('new') },
    { range: { gte: bytes('a'), lt: bytes('b') } },
    { keyspace, index, range: { gte: bytes('m') } },
  ]
  const golden = readFileSync(new URL('../../../fixtures/cluster-v6/lock-names.json', import.meta.url), 'utf8')
  assert.deepEqual(lockedKeysOf(mutations as never, reads as never), JSON.parse(golden))
})

/** An embedded program's keyspace definition, given to the client. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { connect, utf8 } from 'orbitkv/client'

test('a keyspace with a unique index can be written through the client', async (t) => {
  const db = await connect((await serve(t, await openShards(t))).url)
  t.after(() => db.close())
  const definition = { key: utf8, value: utf8, indexes: { all: { by: (name: string) => name, unique: true } } }
  await db.keyspace('names', definition).put('1', 'Ann')
  await assert.rejects(db.keyspace('names', definition).put('2', 'Ann'), { code: 'store.not_unique' })
})

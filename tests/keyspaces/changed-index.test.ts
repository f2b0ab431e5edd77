/** A program whose index function has changed, which the directory's hash of that function reveals. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { open, utf8 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'

test('an index that was built with another function causes a warning', async (t) => {
  const { path } = temporaryFolder(t)
  const warnings = t.mock.method(process, 'emitWarning', () => {})
  for (const by of [(name: string) => name, (name: string) => name.toLowerCase()]) {
    const store = await open(path)
    const names = store.keyspace('names', { key: utf8, value: utf8, indexes: { all: { by } } })
    if (!names.has('1')) await names.put('1', 'Ann')
    await names.index('all').ready()
    const isListed = [...names.index('all').range()].length === 1
    await store.close()
    assert.ok(isListed || warnings.mock.callCount() > 0, 'the index hides a record without a warning')
  }
})

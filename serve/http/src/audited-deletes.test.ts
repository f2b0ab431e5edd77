/** The audit log names every key that a request deletes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sliceStepsMax } from '@orbitkv/runtime'
import { openShards, serve } from './server-suite.ts'

test('a batch that takes several time slices has all its deletes in the audit log', async (t) => {
  const server = await serve(t, await openShards(t), { access: { limits: { auditDeletes: true } } })
  const audited: unknown[] = []
  server.access.audit.write = ({ keys = [] }) => void audited.push(...keys)
  const keys = Array.from({ length: sliceStepsMax + 1000 }, (_, index) => `k${index}`)
  const { status } = await server.send('POST /v1/batch', { operations: keys.map((key) => ({ op: 'delete', key })) })
  assert.equal(status, 200)
  assert.equal(audited.length, keys.length)
  assert.deepEqual(audited, keys)
})

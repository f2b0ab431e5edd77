/** What the audit log says of a delete. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Server } from '../server/server.ts'
import { startTestServer } from '../server/server-suite.ts'

test('a delete names the database in which it runs, also after a SELECT in a transaction or script', async (t) => {
  const setup = await startTestServer()
  t.after(() => setup.close())
  const { audit, limits } = (setup.server as Server).access.registry
  const entries: string[] = []
  Object.assign(limits, { auditDeletes: true })
  audit.write = ({ action, database }) => entries.push(`${action} ${database}`)
  const client = await setup.connect()
  await client.say('DEL a\r\nMULTI\r\nSELECT 3\r\nSELECT 99\r\nUNLINK a\r\nEXEC\r\n')
  await client.call('EVAL', "redis.call('SELECT', 5) redis.call('GETDEL', 'a')", 0)
  await client.call('FLUSHDB')
  assert.deepEqual(entries, ['del 0', 'unlink 3', 'getdel 5', 'flushdb 3'])
})

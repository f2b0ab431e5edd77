/** An administrator who is over a rate limit connects, as one must to raise that limit. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

test('a rate limit does not lock an administrator out', async (t) => {
  const password = 'admin-password'
  const env = { ORBIT_REDIS_REQUIREPASS: password, ORBIT_ACCESS_USER_BYTES_PER_SECOND_MAX: '10' }
  const server = await startServer(['--http-port=0', '--data=data'], { folder: temporaryFolder(t).path, env })
  t.after(() => server.run.kill())
  const { url } = server.listeners.http
  const headers = { authorization: `Basic ${btoa(`default:${password}`)}` }
  const put = () => fetch(`${url}/v1/kv/key`, { method: 'PUT', headers, body: 'x'.repeat(5000) })
  await put()
  assert.equal((await put()).status, 429)
  const client = await connect(url, { username: 'default', password })
  await client.close()
})

/** The workers of one server share its ports, but two servers must not. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { temporaryFolder } from '../support/files.ts'
import { Run, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'

test('a server with several workers refuses each port of another one', { skip: missingOpenssl() }, async (t) => {
  const { path } = temporaryFolder(t)
  const authority = makeAuthority(path, 'authority')
  const { certificateFile, keyFile } = authority.issue('server')
  const files = ['--tls-cert', certificateFile, '--tls-key', keyFile, '--tls-ca', authority.certificateFile]
  const args = ['--workers=2', '--backend=memory', ...files]
  const tls = await freePort()
  const first = await startServer([...args, '--http-port=0', '--etcd-port=0', `--tls-port=${tls}`], { folder: path })
  t.after(() => first.stop())
  const { redis, http, etcd } = first.listeners
  for (const [name, port] of Object.entries({ redis: redis.port, http: http.port, etcd: etcd.port, tls })) {
    const env = { ORBIT_REDIS_PORT: String(await freePort()), ORBIT_SERVER_WORKER_PORT: String(await freePort(2)) }
    const second = new Run(['serve', ...args, '--metrics-port=0', '--json', `--${name}-port=${port}`], {
      env,
      folder: path,
    })
    t.after(() => second.kill('SIGKILL'))
    await assert.rejects(second.says(/^.*\n/), new RegExp(`address_in_use.*:${port} `), `the ${name} port is shared`)
  }
})

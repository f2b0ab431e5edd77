/** The workers of one server share its ports, but two servers or two protocols must not. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { temporaryFolder } from '../support/files.ts'
import { Run, type Server, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'

const workers = ['--workers=2', '--backend=memory']

async function serve(t: TestContext, args: readonly string[]): Promise<Server> {
  const server = await startServer([...workers, ...args], { folder: temporaryFolder(t).path })
  t.after(() => server.stop())
  return server
}

/** Starts a server on free ports, except for those in `args`. */
async function assertRefused(t: TestContext, args: readonly string[], port: number): Promise<void> {
  const env = { ORBIT_REDIS_PORT: String(await freePort()), ORBIT_SERVER_WORKER_PORT: String(await freePort(2)) }
  const folder = temporaryFolder(t).path
  const run = new Run(['serve', ...workers, '--metrics-port=0', '--json', ...args], { env, folder })
  t.after(() => run.kill('SIGKILL'))
  await assert.rejects(run.says(/^.*\n/), new RegExp(`address_in_use.*:${port} `), args.join(' '))
}

test('a server with several workers refuses each port of another one', async (t) => {
  const { redis, http, etcd } = (await serve(t, ['--http-port=0', '--etcd-port=0'])).listeners
  for (const [name, { port }] of Object.entries({ redis, http, etcd })) {
    await assertRefused(t, [`--${name}-port=${port}`], port)
  }
})

test("the TLS port is neither another server's nor the plain port", { skip: missingOpenssl() }, async (t) => {
  const authority = makeAuthority(temporaryFolder(t).path, 'authority')
  const { certificateFile, keyFile } = authority.issue('server')
  const files = ['--tls-cert', certificateFile, '--tls-key', keyFile, '--tls-ca', authority.certificateFile]
  const port = await freePort()
  const tls = [...files, `--tls-port=${port}`]
  await assertRefused(t, [...tls, `--redis-port=${port}`], port)
  await serve(t, tls)
  await assertRefused(t, tls, port)
})

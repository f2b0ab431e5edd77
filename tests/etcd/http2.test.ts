/** Which implementation of HTTP/2 a server runs, and that its status says so. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { nativeHttp2 } from '@orbitkv/native'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

const cases = [
  ['by default', {}, nativeHttp2() === undefined ? 'node' : 'native'],
  ['with the setting', { ORBIT_SERVER_HTTP2: 'node' }, 'node'],
  ['without the addon', { ORBIT_NATIVE: '0' }, 'node'],
] as const

for (const [name, env, expected] of cases) {
  test(`${name}, the etcd API runs on ${expected}`, async (t) => {
    const server = await startServer(['--etcd-port=0', '--http-port=0', '--data', temporaryFolder(t).path], { env })
    t.after(() => server.stop())
    const client = new GrpcClient(server.listeners.etcd.url)
    t.after(() => client.close())
    assert.equal((await client.call(rpc.put, { key: Buffer.from('a') })).header?.revision, 2)
    const { nodes } = JSON.parse(await (await fetch(`${server.listeners.http.url}/v1/status`)).text())
    assert.equal(nodes[0].http2, expected)
  })
}

/** The etcd listener of a server with several workers. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { allKeys, rpc } from '@orbitkv/etcd'
import { bytes, text, watch } from '@orbitkv/etcd/suite'
import { GrpcClient } from '@orbitkv/grpc'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

const connections = 40

test('every worker serves the one store, and a scrape counts the calls of all', async (t) => {
  const server = await startServer(['--workers=2', '--etcd-port=0', '--data', temporaryFolder(t).path])
  t.after(() => server.stop())
  const { url, port } = server.listeners.etcd
  const clients = Array.from({ length: connections }, () => new GrpcClient(url))
  t.after(() => clients.map((client) => client.close()))
  const streams = await Promise.all(clients.map((client) => watch(client, allKeys)))
  for (const [index, client] of clients.entries()) {
    const { count } = await client.call(rpc.range, allKeys)
    assert.equal(count ?? 0, index)
    await client.call(rpc.put, { key: bytes(`key-${index}`), value: bytes('value') })
  }
  for (const stream of streams) {
    const keys = (await stream.eventsThrough(connections + 1)).map(({ kv }) => text(kv?.key))
    assert.deepEqual(
      keys,
      [...clients.keys()].map((index) => `key-${index}`),
    )
  }
  for (let scrape = 0; scrape < 8; scrape++) {
    const page = await (await fetch(`${url}/metrics`, { headers: { connection: 'close' } })).text()
    assert.match(page, new RegExp(`^grpc_server_started_total.*"Put".* ${connections}$`, 'm'))
  }
  if (process.platform === 'linux') {
    const listening = `:${port.toString(16).toUpperCase().padStart(4, '0')} 00000000:0000 0A`
    assert.equal(readFileSync('/proc/net/tcp', 'utf8').split(listening).length - 1, 2)
  }
})

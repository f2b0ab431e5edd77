/** Probes, metrics, and what a listener does while its shard has no leader. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { etcdShard } from '@orbitkv/routing'
import { allKeys } from '../key-range.ts'
import { bytes, startHarness, text, watch } from '../server-suite.ts'
import { rpc } from '../wire/methods.ts'
import { type EtcdCluster, memberIdOf } from './members.ts'

const key = bytes('k')

async function statuses(url: string, paths: string[]): Promise<number[]> {
  return Promise.all(paths.map(async (path) => (await fetch(url + path)).status))
}

test("the probes take etcd's parameters", async (t) => {
  const { client, url } = await startHarness(t)
  const paths = [
    '/health',
    '/health?exclude=NOSPACE&serializable=true',
    '/livez',
    '/readyz',
    '/readyz?exclude=data_corruption',
  ]
  await client.call(rpc.alarm, { action: 'ACTIVATE', alarm: 'NOSPACE' })
  assert.deepEqual(await statuses(url, paths), [503, 200, 200, 200, 200])
  assert.equal(await (await fetch(`${url}/livez?verbose`)).text(), '[+]serializable_read ok\nok\n')
  await client.call(rpc.alarm, { action: 'ACTIVATE', alarm: 'CORRUPT' })
  assert.deepEqual(await statuses(url, [...paths, '/readyz/data_corruption']), [503, 503, 200, 503, 200, 503])
})

test("/metrics has the series of etcd's alerts and dashboard", async (t) => {
  const { client, put, url } = await startHarness(t)
  await watch(client, { key: bytes('other') })
  for (let i = 0; i < 3; i++) await put('k', 'x'.repeat(100_000))
  await assert.rejects(put('', ''))
  const lines = (await (await fetch(`${url}/metrics`)).text()).split('\n')
  const value = (series: string): number => Number(lines.find((line) => line.startsWith(`${series} `))?.split(' ')[1])
  const putLabels = 'grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"'
  const watchLabels = 'grpc_type="bidi_stream",grpc_service="etcdserverpb.Watch",grpc_method="Watch"'
  const exact = {
    etcd_server_has_leader: 1,
    etcd_debugging_mvcc_current_revision: 4,
    etcd_server_proposals_pending: 0,
    etcd_server_proposals_failed_total: 0,
    etcd_disk_backend_commit_duration_seconds_count: 3,
    [`grpc_server_handled_total{${putLabels},grpc_code="OK"}`]: 3,
    [`grpc_server_handled_total{${putLabels},grpc_code="InvalidArgument"}`]: 1,
    [`grpc_server_handling_seconds_count{${putLabels}}`]: 4,
    [`grpc_server_started_total{${watchLabels}}`]: 1,
    [`grpc_server_handled_total{${watchLabels},grpc_code="OK"}`]: 0,
  }
  for (const [series, expected] of Object.entries(exact)) assert.equal(value(series), expected, series)
  for (const name of ['mvcc_db_total_size_in_bytes', 'network_client_grpc_received_bytes_total']) {
    assert.ok(value(`etcd_${name}`) > 300_000, name)
  }
})

test('a Range does not wait for the commit of a write', async (t) => {
  const { client, put, store } = await startHarness(t)
  await put('k', 'committed')
  const { settle } = store.owner
  const held = new Promise<() => void>((resolve) => {
    store.owner.settle = (...args) => resolve(() => settle.apply(store.owner, args))
  })
  const writing = put('k', 'pending')
  const release = await held
  const { header, kvs } = await client.call(rpc.range, { key })
  assert.equal(text(kvs[0]?.value), header?.revision === 2 ? 'committed' : 'pending')
  release()
  await writing
})

test('without a leader, requests that need none are answered, and a plain watch continues afterwards', async (t) => {
  let leader: string | undefined = 'a'
  const cluster: EtcdCluster = {
    self: 'a',
    nodes: () => ['a', 'b'].map((name) => ({ name, clientUrls: [`http://${name}`], peerUrls: [] })),
    leader: () => leader,
    epoch: () => 1,
    transferTo: () => assert.fail('not asked'),
  }
  const { client, put, host, store, skip, url } = await startHarness(t, { cluster })
  for (let i = 0; i < 5; i++) await put(`k${i}`, 'x'.repeat(200_000))
  const plain = await watch(client, { key })
  client.metadata.hasleader = 'true'
  const strict = await watch(client, { key })
  leader = undefined
  host.attach(etcdShard, store, { role: 'follower', epoch: 1 })
  void skip(3000)
  await assert.rejects(strict.next(), /no leader/)
  await assert.rejects(put('k', ''), /no leader/)
  await assert.rejects(watch(client, { key }), /no leader/)
  delete client.metadata.hasleader

  const status = await client.call(rpc.status, {})
  assert.deepEqual(
    [status.header?.member_id, status.leader, status.errors],
    [memberIdOf('a'), 0n, ['etcdserver: no leader']],
  )
  assert.equal((await client.call(rpc.memberList, {})).members.length, 2)
  const request_range = { ...allKeys, serializable: true }
  assert.equal((await client.call(rpc.range, request_range)).kvs.length, 5)
  const { responses } = await client.call(rpc.txn, { success: [{ request_range }] })
  assert.equal(responses[0]?.response_range?.kvs.length, 5)
  assert.deepEqual(
    await statuses(url, ['/health', '/health?serializable=true', '/livez', '/readyz']),
    [503, 200, 200, 503],
  )
  const late = await watch(client, { key })

  leader = 'a'
  host.attach(etcdShard, store, { role: 'leader', epoch: 2 })
  const revision = await put('k', '')
  for (const stream of [plain, late]) assert.equal((await stream.eventsThrough(revision)).length, 1)
})

test('a write whose deadline passed without a leader is not run later', async (t) => {
  const { client, put, host, store, skip } = await startHarness(t)
  host.attach(etcdShard, store, { role: 'follower', epoch: 1 })
  client.metadata['grpc-timeout'] = '20m'
  await assert.rejects(put('k', ''), /deadline exceeded|no leader/)
  delete client.metadata['grpc-timeout']
  // Wait for the router's timeout to fire. It is due before this timer, and timers fire in order.
  await new Promise((resolve) => setTimeout(resolve, 30))
  host.attach(etcdShard, store, { role: 'leader', epoch: 2 })
  for (const _ of [1, 2]) await skip(0)
  assert.equal((await client.call(rpc.range, { key })).count, 0)
})

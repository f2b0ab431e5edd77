/** Import from etcd, snapshots, and the golden files of docs/formats/etcd-v1.md. */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, test } from 'node:test'
import { allKeys, decodeSnapshot, type KeyValue, type Page, rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { orbit, orbitOk, root } from '../cli/orbit.ts'
import { bytes, startHarness, text, watch } from './harness.ts'
import { etcdctl, noEtcd, startReference } from './reference.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-etcd-'))
after(() => rmSync(folder, { recursive: true }))

const fixture = join(root, 'fixtures', 'etcd-v1')
const fixtureKeys = ['a=two 2 3 2 0', 'leased=\0\xff 4 4 1 9223372036854775807']
const describe = (kv: KeyValue): string =>
  `${text(kv.key)}=${text(kv.value)} ${kv.create_revision} ${kv.mod_revision} ${kv.version} ${kv.lease}`

test('keys keep revisions and leases through an import and a snapshot', { skip: noEtcd }, async (t) => {
  const reference = await startReference()
  t.after(() => reference.stop())
  const source = new GrpcClient(reference.url)
  const { ID } = await source.call(rpc.leaseGrant, { TTL: 600 })
  const put = (i: number) =>
    source.call(rpc.put, { key: bytes(`\xff${i % 100}`), value: bytes(`${i}`), lease: i % 10 ? 0n : ID })
  await Promise.all(Array.from({ length: 150 }, (_, i) => put(i)))
  const { kvs } = await source.call(rpc.range, allKeys)
  const url = reference.url.replace('http', 'etcd')
  assert.match(
    (await orbitOk(['import', url], { folder })).stdout,
    /imported 100 of 100 keys.*\n1 lease, revision 152/s,
  )
  assert.match((await orbit(['import', url], { folder })).stderr, /already exists/)

  const imported = await startHarness(t, { path: join(folder, 'data', 'etcd') })
  await etcdctl(imported.url, 'snapshot', 'save', join(folder, 'saved'))
  assert.match((await orbit(['import', 'missing', '--format=etcd', '--data=copy'], { folder })).stderr, /no such file/)
  assert.ok(!readdirSync(join(folder, 'copy')).some((name) => name.startsWith('etcd')))
  await orbitOk(['import', 'saved', '--format=etcd', '--data=copy'], { folder })
  const restored = await startHarness(t, { path: join(folder, 'copy', 'etcd') })
  for (const [{ client }, revision] of [
    [imported, 152],
    [restored, 153],
  ] as const) {
    assert.deepEqual((await client.call(rpc.range, allKeys)).kvs, kvs)
    await assert.rejects(client.call(rpc.range, { ...allKeys, revision: revision - 1 }), /compacted/)
    const stream = await watch(client, { ...allKeys, start_revision: revision })
    await client.call(rpc.leaseRevoke, { ID })
    assert.deepEqual(
      (await stream.eventsThrough(revision + 1)).map(({ type }) => type),
      Array(10).fill('DELETE'),
    )
  }
})

test('a version 1 shard opens with its keys, history, leases and users', async (t) => {
  const path = join(folder, 'golden')
  cpSync(join(fixture, 'store'), path, { recursive: true })
  const { client, put } = await startHarness(t, { path })
  client.metadata.token = (await client.call(rpc.authenticate, { name: 'reader', password: 'fixture' })).token
  assert.deepEqual((await client.call(rpc.range, allKeys)).kvs.map(describe), fixtureKeys)
  assert.equal((await client.call(rpc.range, { key: bytes('deleted'), revision: 5 })).count, 1)
  await assert.rejects(client.call(rpc.range, { ...allKeys, revision: 2 }), /compacted/)
  await assert.rejects(put('a', ''), /permission denied/)
  const lease = await client.call(rpc.leaseTimeToLive, { ID: 2n ** 63n - 1n, keys: true })
  assert.deepEqual([lease.header?.revision, lease.grantedTTL, lease.keys], [6, 3600, [bytes('leased')]])
})

test('a version 1 snapshot is read, and refused if any byte is changed or missing', async () => {
  const file = readFileSync(join(fixture, 'snapshot'))
  const read = (content: Buffer): Promise<Page[]> =>
    Readable.from(decodeSnapshot(() => Readable.from([content.subarray(0, 3), content.subarray(3)]))).toArray()
  assert.deepEqual(
    (await read(file)).flatMap(({ kvs }) => kvs.map(describe)),
    fixtureKeys,
  )
  for (let at = 0; at < file.length; at++) {
    await assert.rejects(read(file.subarray(0, at)), { code: 'etcd.bad_snapshot' })
    const code = at === 7 ? 'etcd.newer_format' : 'etcd.bad_snapshot'
    await assert.rejects(read(Buffer.from(file.with(at, file[at]! ^ 2))), { code })
  }
})

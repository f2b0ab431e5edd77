/** Snapshots in OrbitKV's format and in etcd's. tests/etcd/transfer.test.ts checks the latter against a real etcd. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { type DiskFile, MemoryDisk, realRandomUint32 } from '@orbitkv/runtime'
import { allKeys, prefixRange } from '../key-range.ts'
import { bytes, openStore, startHarness, watch } from '../server-suite.ts'
import type { KeyValue } from '../wire/kv.ts'
import { rpc } from '../wire/methods.ts'
import { readBytes } from './bolt.ts'
import { loadContents, type Page } from './contents.ts'
import { readSnapshotFile, writeEtcdSnapshot } from './files.ts'

function fileOf(content: Uint8Array = Buffer.alloc(0)): DiskFile {
  const file = new MemoryDisk().open('file', 'create')
  file.write(content, 0, content.length, 0)
  return file
}

const read = (content: Uint8Array, skipHashCheck = false): Promise<Page[]> =>
  Readable.from(readSnapshotFile(fileOf(content), { skipHashCheck })).toArray()

async function etcdSnapshotOf(pages: Page[]): Promise<Buffer> {
  const file = fileOf()
  await writeEtcdSnapshot({ file, scratch: fileOf() }, Readable.from(pages))
  return readBytes(file, 0, file.size())
}

function keys(count: number, valueBytes: (index: number) => number): KeyValue[] {
  return Array.from({ length: count }, (_, i) => {
    const revisions = { create_revision: 2, mod_revision: 2 + ((i * 7) % 50), version: 1 + i }
    return {
      key: bytes(`\xff${String(i).padStart(6, '0')}`),
      ...revisions,
      value: Buffer.alloc(valueBytes(i), i),
      lease: 0n,
    }
  })
}

test('a snapshot has the keys, leases and users of its first moment, and a restore can bump the revision', async (t) => {
  const { client, put } = await startHarness(t)
  await client.call(rpc.leaseGrant, { ID: 7n, TTL: 600 })
  for (let i = 0; i < 12; i++) await put(`app/${i}`, 'x'.repeat(1_000_000))
  const revision = await put('secret', 'leased', 7n)
  await client.call(rpc.userAdd, { name: 'root', password: 'secret' })
  await client.call(rpc.userGrantRole, { user: 'root', role: 'root' })
  await client.call(rpc.authEnable, {})
  client.metadata.token = (await client.call(rpc.authenticate, { name: 'root', password: 'secret' })).token
  const stream = client.stream(rpc.snapshot)
  stream.send({})
  const blobs = [(await stream.responses.next()).value.blob, (await stream.responses.next()).value.blob]
  await client.call(rpc.leaseRevoke, { ID: 7n })
  await client.call(rpc.roleAdd, { name: 'later' })
  const last = (await client.call(rpc.deleteRange, prefixRange(bytes('app/')))).header!.revision
  await client.call(rpc.compact, { revision: last })
  await client.call(rpc.defragment, {})
  for await (const { blob } of stream.responses) blobs.push(blob)

  const store = await openStore()
  await loadContents(store, readSnapshotFile(fileOf(Buffer.concat(blobs))), realRandomUint32, { bumpRevision: 1000 })
  const { client: restored } = await startHarness(t, { store })
  await assert.rejects(restored.call(rpc.range, allKeys), /user name is empty/)
  restored.metadata.token = (await restored.call(rpc.authenticate, { name: 'root', password: 'secret' })).token
  const { header, count } = await restored.call(rpc.range, { ...allKeys, count_only: true })
  assert.deepEqual([header?.revision, count], [revision + 1001, 13])
  assert.equal((await restored.call(rpc.leaseTimeToLive, { ID: 7n })).grantedTTL, 600)
  assert.deepEqual((await restored.call(rpc.roleList, {})).roles, [])
  const resumed = await watch(restored, { ...allKeys, start_revision: last + 1 })
  assert.equal((await resumed.next()).compact_revision, revision + 1001)
})

test("keys of any number and size survive etcd's format", async () => {
  for (const count of [0, 1, 2, 3, 5, 700]) {
    const kvs = keys(count, (i) => (i % 9 === 0 ? 20_000 : (i * 997) % 4200))
    const pages = await read(await etcdSnapshotOf([{ revision: 60, leases: [{ id: -1n, ttlSeconds: 5 }], kvs }]))
    const found = pages.flatMap((page) => page.kvs).sort((a, b) => Buffer.compare(a.key, b.key))
    assert.deepEqual([pages[0]?.revision, pages[0]?.leases, found], [61, [{ id: -1n, ttlSeconds: 5 }], kvs])
  }
})

test("a damaged file of etcd's is refused, and without its checksum never crashes the reader", async () => {
  const file = await etcdSnapshotOf([{ revision: 60, leases: [], kvs: keys(40, () => 200) }])
  const refusal = { code: 'etcd.bad_snapshot' }
  for (const length of [0, 19, 100, 4096, 8192, file.length - 4128, file.length - 32, file.length - 1]) {
    await assert.rejects(read(file.subarray(0, length)), refusal)
    if (length < file.length - 32) await assert.rejects(read(file.subarray(0, length), true), refusal)
  }
  assert.equal((await read(file.subarray(0, -32), true)).flatMap(({ kvs }) => kvs).length, 40)
  for (let page = 0; page + 4096 <= file.length; page += 4096) {
    for (let at = page; at < page + 96; at++) {
      const damaged = Buffer.from(file)
      damaged[at] ^= 1 << (at % 8)
      if (at % 48 === 0) await assert.rejects(read(damaged), refusal)
      await read(damaged, true).catch((error) => assert.equal(error.code, refusal.code, error.stack))
    }
  }
})

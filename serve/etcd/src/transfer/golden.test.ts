/** The golden files of versions 1 and 2 in docs/formats/etcd-v2.md. */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { allKeys } from '../key-range.ts'
import { bytes, openStore, startHarness, text } from '../server-suite.ts'
import type { KeyValue } from '../wire/kv.ts'
import { rpc } from '../wire/methods.ts'
import { loadContents, type Page } from './contents.ts'
import { readSnapshotFile } from './files.ts'
import { decodeSnapshot } from './snapshot.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-etcd-'))
after(() => rmSync(folder, { recursive: true }))

const fixture = fileURLToPath(new URL('../../../../fixtures/etcd-v1', import.meta.url))
const fixtureKeys = ['a=two 2 3 2 0', 'leased=\0\xff 4 4 1 9223372036854775807']
const describe = (kv: KeyValue): string =>
  `${text(kv.key)}=${text(kv.value)} ${kv.create_revision} ${kv.mod_revision} ${kv.version} ${kv.lease}`

test('a version 1 shard opens with its keys, history, leases and users', async (t) => {
  const path = join(folder, 'golden')
  cpSync(join(fixture, 'store'), path, { recursive: true })
  const { client, put } = await startHarness(t, { store: await openStore(path) })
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

for (const name of ['snapshot', 'etcd-3.4.db']) {
  test(`the version 2 ${name} restores with its users`, async (t) => {
    const file = realDisk().open(join(fixture, '../etcd-v2', name), 'read')
    t.after(() => file.close())
    const store = await openStore()
    assert.equal((await loadContents(store, readSnapshotFile(file), realRandomUint32)).revision, 7)
    const { client } = await startHarness(t, { store })
    const logIn = async (name: string, password = 'fixture'): Promise<void> => {
      client.metadata.token = (await client.call(rpc.authenticate, { name, password })).token
    }
    for (const name of ['root', 'reader']) await assert.rejects(logIn(name, ''), /authentication failed/)
    await logIn('admin')
    assert.deepEqual((await client.call(rpc.range, allKeys)).kvs.map(describe), fixtureKeys)
    // Log in twice: the first login replaces the imported hash.
    for (const _ of [1, 2]) await logIn('reader')
    assert.equal((await client.call(rpc.range, { key: bytes('a') })).count, 1)
    await assert.rejects(client.call(rpc.range, allKeys), /permission denied/)
  })
}

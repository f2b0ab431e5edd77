/** Moves between etcd and OrbitKV, in both directions, and snapshots. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { allKeys, prefixRange, rpc } from '@orbitkv/etcd'
import { bytes, openStore, startHarness, watch } from '@orbitkv/etcd/suite'
import { GrpcClient } from '@orbitkv/grpc'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'
import { etcdctl, noEtcd, startReference } from './reference.ts'

preferThisProcess()

const folder = mkdtempSync(join(tmpdir(), 'orbit-etcd-'))
after(() => rmSync(folder, { recursive: true }))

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

  const imported = await startHarness(t, { store: await openStore(join(folder, 'data', 'etcd')) })
  await etcdctl(imported.url, 'snapshot', 'save', join(folder, 'saved'))
  assert.match((await orbit(['import', 'missing', '--format=etcd', '--data=copy'], { folder })).stderr, /no such file/)
  assert.ok(!readdirSync(join(folder, 'copy')).some((name) => name.startsWith('etcd')))
  await orbitOk(['import', 'saved', '--format=etcd', '--data=copy'], { folder })
  const restored = await startHarness(t, { store: await openStore(join(folder, 'copy', 'etcd')) })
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

test("keys, leases and users move to OrbitKV in etcd's snapshot file, and back", { skip: noEtcd }, async (t) => {
  const first = await startReference(['--unsafe-no-fsync', '--bcrypt-cost=4'])
  t.after(() => first.stop())
  const source = new GrpcClient(first.url)
  const own = prefixRange(bytes('app/'))
  const logIn = async (client: GrpcClient, name: string): Promise<void> => {
    delete client.metadata.token
    client.metadata.token = (await client.call(rpc.authenticate, { name, password: `${name} é` })).token
  }
  const addUser = async (client: GrpcClient, name: string, role: string): Promise<void> => {
    await client.call(rpc.userAdd, { name, password: `${name} é` })
    await client.call(rpc.userGrantRole, { user: name, role })
  }
  const { ID } = await source.call(rpc.leaseGrant, { TTL: 600 })
  for (let round = 0; round < 6; round++) {
    const success = Array.from({ length: 120 }, (_, i) => ({
      request_put: { key: bytes(`app/${round * 80 + i}`), value: Buffer.alloc(i * 50, round), lease: i ? 0n : ID },
    }))
    await source.call(rpc.txn, { success })
  }
  const { header } = await source.call(rpc.deleteRange, prefixRange(bytes('app/2')))
  await source.call(rpc.compact, { revision: header!.revision, physical: true })
  await source.call(rpc.roleAdd, { name: 'app' })
  await source.call(rpc.roleGrantPermission, { name: 'app', perm: { permType: 'READWRITE', ...own } })
  await addUser(source, 'root', 'root')
  await addUser(source, 'app', 'app')
  const { kvs } = await source.call(rpc.range, allKeys)
  await source.call(rpc.authEnable, {})
  await etcdctl(first.url, '--user=root:root é', 'snapshot', 'save', join(folder, 'etcd.db'))

  async function assertMoved(client: GrpcClient, revision: number, users: string[]): Promise<void> {
    await assert.rejects(client.call(rpc.range, own), /user name is empty/)
    for (const name of users) {
      await logIn(client, name)
      const { header, kvs: found } = await client.call(rpc.range, own)
      assert.deepEqual([header?.revision, found], [revision, kvs])
      await assert.rejects(client.call(rpc.range, allKeys), /permission denied/)
    }
    await logIn(client, 'root')
    await assert.rejects(client.call(rpc.range, { ...own, revision: revision - 1 }), /compacted/)
    const lease = await client.call(rpc.leaseTimeToLive, { ID, keys: true })
    assert.deepEqual([lease.grantedTTL, lease.keys.length], [600, kvs.filter(({ lease }) => lease === ID).length])
  }

  const imported = await orbitOk(['import', 'etcd.db', '--data=moved', '--bump-revision=100'], { folder })
  assert.match(imported.stdout, /1 lease, revision 109\n2 users, 1 role; authentication is on\n$/)
  const ours = await startHarness(t, { store: await openStore(join(folder, 'moved', 'etcd')) })
  await assertMoved(ours.client, 109, ['app'])
  await addUser(ours.client, 'new', 'app')

  await orbitOk(['export', 'back.db', '--data=moved'], { folder })
  assert.equal(statSync(join(folder, 'back.db')).mode & 0o777, 0o600)
  assert.deepEqual(
    readdirSync(folder).filter((name) => name.startsWith('back')),
    ['back.db'],
  )
  assert.match(await etcdctl(first.url, 'snapshot', 'status', join(folder, 'back.db')), /^[0-9a-f]+, 7, /)
  const second = await startReference(['--unsafe-no-fsync'], join(folder, 'back.db'))
  t.after(() => second.stop())
  const back = new GrpcClient(second.url)
  await assertMoved(back, 110, ['app', 'new'])
  // Makes bbolt merge the pages that we wrote.
  await back.call(rpc.deleteRange, own)
  await back.call(rpc.compact, { revision: 111, physical: true })
})

test('a copy whose source asks for a login but withholds its users comes up closed', async (t) => {
  const { registry, put, url } = await startHarness(t)
  await put('k', 'v')
  await registry.update((users) => {
    users.setDefaultPassword('admin')
    users.set('reader', ['on', '>secret', '~*', '+@read'])
  })
  const { stdout } = await orbitOk(['import', url.replace('http://', 'etcd://reader:secret@'), '--data=closed'], {
    folder,
  })
  assert.match(stdout, /imported 1 of 1 key.*give the server a password/s)
  const copy = await startHarness(t, { store: await openStore(join(folder, 'closed', 'etcd')) })
  await assert.rejects(copy.client.call(rpc.range, allKeys), /user name is empty/)
  await copy.registry.update((users) => users.setDefaultPassword('new'))
  copy.client.metadata.token = (await copy.client.call(rpc.authenticate, { name: 'default', password: 'new' })).token
  assert.equal((await copy.client.call(rpc.range, allKeys)).count, 1)
})

test('a copy made with the certificate of a user who may only read comes up closed', {
  skip: noEtcd || missingOpenssl(),
}, async (t) => {
  const authority = makeAuthority(folder, 'ca')
  const { certificate: cert, key, certificateFile, keyFile } = authority.issue('reader')
  const reference = await startReference([
    '--unsafe-no-fsync',
    '--listen-client-urls=https://127.0.0.1:0',
    '--client-cert-auth',
    `--cert-file=${certificateFile}`,
    `--key-file=${keyFile}`,
    `--trusted-ca-file=${authority.certificateFile}`,
  ])
  t.after(() => reference.stop())
  const source = new GrpcClient(reference.url.replace('http', 'https'), { ca: authority.certificate, cert, key })
  await source.call(rpc.put, { key: bytes('k') })
  for (const name of ['root', 'reader']) {
    await source.call(rpc.roleAdd, { name })
    await source.call(rpc.userAdd, { name, options: { no_password: true } })
    await source.call(rpc.userGrantRole, { user: name, role: name })
  }
  await source.call(rpc.roleGrantPermission, { name: 'reader', perm: { permType: 'READ', ...allKeys } })
  await source.call(rpc.authEnable, {})
  const env = {
    NODE_EXTRA_CA_CERTS: authority.certificateFile,
    ORBIT_CLIENT_CERT_FILE: certificateFile,
    ORBIT_CLIENT_KEY_FILE: keyFile,
  }
  const { stdout } = await orbitOk(['import', reference.url.replace('http', 'etcds'), '--data=tls'], { folder, env })
  assert.match(stdout, /imported 1 of 1 key.*authentication is on/s)
})

test("an import into a cluster node's directory, and an export into a missing one, are refused", async () => {
  mkdirSync(join(folder, 'node', 'cluster'), { recursive: true })
  writeFileSync(join(folder, 'node', 'cluster', 'node.json'), '{}')
  assert.match((await orbit(['import', 'saved.db', '--data=node'], { folder })).stderr, /etcd\.target_in_cluster/)
  assert.match((await orbit(['export', 'missing/back.db'], { folder })).stderr, /cli\.file_failed/)
})

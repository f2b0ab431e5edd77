/** Locks, elections, maintenance and access control. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hour, MiB } from '@orbitkv/base'
import { GrpcClient, healthCheck, status } from '@orbitkv/grpc'
import { etcdShard } from '@orbitkv/routing'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { allKeys, prefixRange } from '../key-range.ts'
import { bytes, openStore, startHarness, temporaryFolder, text, watch } from '../server-suite.ts'
import { type KeyValue, RangeRequest } from '../wire/kv.ts'
import { rpc } from '../wire/methods.ts'

const key = bytes('k')
const denied = { status: status.permissionDenied }

test('a lock passes over contenders that gave up or lost their lease', async (t) => {
  const { client } = await startHarness(t)
  const changes = await watch(client, allKeys)
  const gaveUp = new AbortController()
  const contenders: Promise<string>[] = []
  for (const lease of [1n, 2n, 3n, 4n]) {
    await client.call(rpc.leaseGrant, { ID: lease, TTL: 600 })
    const locked = client.call(rpc.lock, { name: key, lease }, lease === 2n ? gaveUp.signal : undefined)
    contenders.push(
      locked.then(
        (lock) => `${text(lock.key)} at ${lock.header?.revision}`,
        () => 'failed',
      ),
    )
    await changes.next()
  }
  gaveUp.abort()
  await changes.next()
  await client.call(rpc.leaseRevoke, { ID: 3n })
  await client.call(rpc.unlock, { key: bytes('k/1') })
  assert.deepEqual(await Promise.all(contenders), ['k/1 at 2', 'failed', 'failed', 'k/4 at 8'])
})

test('a stopping server withdraws waiting contenders, keeps the holder, and ends JSON watches', async (t) => {
  const { client, server, host, url } = await startHarness(t)
  const holder = await client.call(rpc.lock, { name: key })
  const changes = await watch(client, allKeys)
  const stopping = { status: status.unavailable, message: 'the server is stopping' }
  const contenders = [client.call(rpc.lock, { name: key }), client.call(rpc.campaign, { name: key })]
  await changes.eventsThrough(4)
  const stream = await fetch(`${url}/v3/watch`, { method: 'POST', body: '{"create_request": {"key": "YQ=="}}' })
  const closed = server.close()
  await Promise.all(contenders.map((call) => assert.rejects(call, stopping)))
  const range = { operation: 'range', request: RangeRequest.create(allKeys), caller: 'server' }
  const { value } = await host.router.call<{ kvs: KeyValue[] }>(etcdShard, 'etcd', range)
  assert.deepEqual(
    value.kvs.map((kv) => text(kv.key)),
    [text(holder.key)],
  )
  assert.match(await stream.text(), /"grpc_code":14/)
  await closed
})

test('an observer sees each leader and proclamation', async (t) => {
  const { client } = await startHarness(t)
  const observer = client.stream(rpc.observe)
  const next = async (): Promise<string> => text((await observer.responses.next()).value.kv.value)
  observer.send({ name: key })
  const { leader } = await client.call(rpc.campaign, { name: key, value: bytes('first') })
  assert.equal(await next(), 'first')
  const second = client.call(rpc.campaign, { name: key, value: bytes('second') })
  await client.call(rpc.proclaim, { leader, value: bytes('again') })
  await client.call(rpc.resign, { leader })
  await second
  assert.deepEqual([await next(), await next()], ['again', 'second'])
})

test('a full store raises NOSPACE and keeps its history; compaction recovers it', async (t) => {
  const store = await openStore(undefined, { storedBytesMax: 24 * MiB, segmentBytes: MiB })
  const { client, put, url } = await startHarness(t, { store })
  let revision = 0
  await assert.rejects(async () => {
    while (revision < 500) revision = await put('k', 'x'.repeat(200_000))
  }, /database space exceeded/)
  assert.deepEqual(await (await fetch(`${url}/health`)).json(), { health: 'false', reason: 'ALARM NOSPACE' })
  assert.equal((await client.call(rpc.range, { key, revision: 2 })).kvs[0]?.version, 1)
  // Fill the remaining space, so that not even the compaction's own record fits.
  for (let size = 2 ** 17; size >= 1; size /= 2) while (await put('k', 'x'.repeat(size)).catch(() => 0));
  const { hash } = await client.call(rpc.hashKv, { revision })
  await client.call(rpc.compact, { revision })
  await client.call(rpc.defragment, {})
  await put('k', 'x'.repeat(200_000))
  assert.equal((await client.call(healthCheck, {})).status, 'SERVING')
  assert.equal((await client.call(rpc.hashKv, { revision })).hash, hash)
  assert.notEqual((await client.call(rpc.hashKv, {})).hash, hash)
})

test('an alarm raised by hand refuses puts until it is cleared', async (t) => {
  const { client, put } = await startHarness(t)
  await client.call(rpc.alarm, { action: 'ACTIVATE', alarm: 'NOSPACE' })
  await assert.rejects(put('k', ''), /database space exceeded/)
  await client.call(rpc.alarm, { action: 'DEACTIVATE', alarm: 'NOSPACE' })
  assert.equal(await put('k', ''), 2)
})

test('automatic compaction keeps the retention period', async (t) => {
  const { client, put, skip } = await startHarness(t, { limits: { retentionMs: hour } })
  for (let i = 0; i < 5; i++) {
    await put('k', '')
    await skip(0.6 * hour)
  }
  await assert.rejects(client.call(rpc.range, { key, revision: 3 }), /has been compacted/)
  assert.equal((await client.call(rpc.range, { key, revision: 4 })).count, 1)
})

test('server users log in with their ACL rights; tokens end with the password or after an hour', async (t) => {
  const { client, put, registry, skip } = await startHarness(t)
  const logIn = async (name: string, password: string): Promise<void> => {
    client.metadata.token = (await client.call(rpc.authenticate, { name, password })).token
  }
  await registry.update((users) => {
    users.setDefaultPassword('admin')
    users.set('app', ['on', '>one', '~app/*', '%R~shared', '~x*y', '+@read', '+@write'])
  })
  await assert.rejects(put('app/1', ''), /user name is empty/)
  await logIn('app', 'one')
  await put('app/1', '')
  assert.equal((await client.call(rpc.range, prefixRange(bytes('app/')))).count, 1)
  await client.call(rpc.range, { key: bytes('shared') })
  for (const name of ['shared', 'app', 'xz']) await assert.rejects(put(name, ''), denied)
  await assert.rejects(client.call(rpc.txn, { failure: [{ request_txn: { compare: [{ key }] } }] }), denied)
  await assert.rejects(client.call(rpc.snapshot, {}), denied)
  await assert.rejects(client.call(rpc.lock, { name: key }), denied)
  assert.match((await watch(client, allKeys)).created.cancel_reason, /permission denied/)
  await registry.update((users) => users.set('app', ['resetpass', '>two']))
  await assert.rejects(put('app/1', ''), /invalid auth token/)
  await logIn('default', 'admin')
  await assert.rejects(client.call(rpc.userChangePassword, { name: 'app' }), /server user/)
  await skip(hour)
  await assert.rejects(put('k', ''), /invalid auth token/)
})

test('a password that arrives hashed is refused, not taken as empty', async (t) => {
  const { client } = await startHarness(t)
  await client.call(rpc.userAdd, { name: 'app', password: 'secret' })
  for (const method of [rpc.userAdd, rpc.userChangePassword]) {
    await assert.rejects(client.call(method, { name: 'app', hashedPassword: 'JDJh' }), { status: status.unimplemented })
  }
})

test('a remote caller without credentials is refused', async (t) => {
  const { host } = await startHarness(t)
  const caller = { peer: { address: '192.0.2.1' } }
  const { value } = await host.router.call(etcdShard, 'etcd', { operation: 'status', request: {}, caller })
  assert.match(JSON.stringify(value), /remote clients need credentials/)
})

test('a client certificate names the user', { skip: missingOpenssl() }, async (t) => {
  const path = temporaryFolder(t)
  const authority = makeAuthority(path, 'ca')
  const ca = authority.certificate
  const { url } = await startHarness(t, { tls: { ...authority.issue('server'), authorities: ca, clients: 'required' } })
  const connect = (issued: { certificate?: string; key?: string }) =>
    new GrpcClient(url, { ca, cert: issued.certificate, key: issued.key })
  const root = connect(authority.issue('root'))
  await root.call(rpc.userAdd, { name: 'root', options: { no_password: true } })
  await root.call(rpc.userGrantRole, { user: 'root', role: 'root' })
  await root.call(rpc.authEnable, {})
  await root.call(rpc.put, { key })
  for (const name of ['root', 'default'])
    await assert.rejects(root.call(rpc.authenticate, { name }), /authentication failed/)
  await assert.rejects(connect(authority.issue('other')).call(rpc.put, { key }), denied)
  for (const issued of [{}, makeAuthority(path, 'foreign').issue('root')]) {
    await assert.rejects(connect(issued).call(rpc.put, { key }), { status: status.unavailable })
  }
})

/** Tokens, certificates, revocation, rate limits and the audit log. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { AuditEntry } from '@orbitkv/access'
import { minute } from '@orbitkv/base'
import { GrpcClient, status } from '@orbitkv/grpc'
import { etcdShard } from '@orbitkv/routing'
import { realClock } from '@orbitkv/runtime'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { readKeys } from '../api/read-keys.ts'
import { listenEtcd } from '../api/server.ts'
import { allKeys, prefixRange } from '../key-range.ts'
import { bytes, type Harness, startHarness, temporaryFolder, text, watch } from '../server-suite.ts'
import { readTokens } from '../shard/records.ts'
import { rpc } from '../wire/methods.ts'

const key = bytes('app/1')
const denied = { status: status.permissionDenied }
const tooMany = { status: status.resourceExhausted, message: 'etcdserver: too many requests' }
const appRules = ['on', '>secret', '~app/*', '+@read', '+@write']

async function logIn(t: TestContext, { url }: Harness, name: string): Promise<GrpcClient> {
  const client = new GrpcClient(url)
  t.after(() => client.close())
  client.metadata.token = (await client.call(rpc.authenticate, { name, password: 'secret' })).token
  return client
}

/** Starts a server with the users `default` and `app`. The harness's client is logged in as `default`. */
async function startWithUsers(t: TestContext): Promise<Harness> {
  const harness = await startHarness(t)
  await harness.registry.update((users) => {
    users.setDefaultPassword('secret')
    users.set('app', appRules)
  })
  Object.assign(harness.client.metadata, (await logIn(t, harness, 'default')).metadata)
  return harness
}

test('a token in use outlasts its hour and a change of leader, and an unused one expires', async (t) => {
  const harness = await startWithUsers(t)
  const { put, skip, host, store } = harness
  const idle = await logIn(t, harness, 'app')
  const stream = await watch(idle, { key })
  for (let round = 0; round < 8; round++) {
    await skip(25 * minute)
    host.attach(etcdShard, store)
    await put('other', '')
  }
  await skip(61 * minute)
  await assert.rejects(put('other', ''), /invalid auth token/)
  await assert.rejects(idle.call(rpc.range, { key }), /invalid auth token/)
  assert.deepEqual([...readTokens(store.owner)], [])
  await (await logIn(t, harness, 'app')).call(rpc.put, { key })
  assert.equal((await stream.next()).events.length, 1, 'an open stream outlives its token')
})

test("another listener reads keys with its client's rights", async (t) => {
  const { host, registry, put } = await startHarness(t)
  const context = { router: host.router, clock: realClock, registry }
  const login = { name: 'app', password: 'secret' }
  const read = (address: string, key: Buffer) => readKeys(context, { address, login }, { key, limit: 1 })
  await put('app/1', '')
  assert.equal((await read('127.0.0.1', key)).count, 1)
  await assert.rejects(read('192.0.2.1', key), denied)
  await registry.update((users) => {
    users.setDefaultPassword('secret')
    users.set('app', appRules)
  })
  assert.equal((await read('192.0.2.1', key)).count, 1)
  await assert.rejects(read('127.0.0.1', bytes('other')), denied)
})

test('MemberList needs no login', async (t) => {
  const { client, url } = await startWithUsers(t)
  client.metadata.token = 'invalid'
  const { header, members } = await client.call(rpc.memberList, {})
  assert.deepEqual([members[0]?.ID, members[0]?.clientURLs, header?.revision], [header?.member_id, [url], 0])
})

test('a stream ends before the first event that its user may no longer read', async (t) => {
  const harness = await startWithUsers(t)
  const { client, put, registry } = harness
  const setRules = (...rules: string[]) => registry.update((users) => users.set('app', rules))
  const perm = prefixRange(bytes('role/'))
  const revocations = {
    deleted: ['app/', () => registry.update((users) => users.remove('app'))],
    disabled: ['app/', () => setRules('off')],
    narrowed: ['app/', () => setRules('resetkeys', '~app/2*')],
    'new password': ['app/', () => setRules('resetpass', '>other')],
    'role revoked': ['role/', () => client.call(rpc.userRevokeRole, { name: 'app', role: 'reader' })],
    'role narrowed': ['role/', () => client.call(rpc.roleRevokePermission, { role: 'reader', ...perm })],
    'role deleted': ['role/', () => client.call(rpc.roleDelete, { role: 'reader' })],
  } as const
  await client.call(rpc.roleAdd, { name: 'reader' })
  const bystander = await watch(client, { key: bytes('last') })
  for (const [name, [prefix, revoke]] of Object.entries(revocations)) {
    await setRules('reset', ...appRules)
    await client.call(rpc.roleGrantPermission, { name: 'reader', perm })
    await client.call(rpc.userGrantRole, { user: 'app', role: 'reader' })
    const app = await logIn(t, harness, 'app')
    const stream = await watch(app, prefixRange(bytes(prefix)))
    await client.call(rpc.roleAdd, { name })
    await put(`${prefix}1`, 'allowed')
    assert.equal(text((await stream.next()).events[0]?.kv?.value), 'allowed', name)
    await revoke()
    await put(`${prefix}1`, 'secret')
    await assert.rejects(stream.next(), /permission denied|invalid auth token/, name)
  }
  await bystander.eventsThrough(await put('last', ''))
})

test('a deleted user stops observing, waiting for a lock and renewing leases', async (t) => {
  const harness = await startWithUsers(t)
  const app = await logIn(t, harness, 'app')
  const changes = await watch(harness.client, allKeys)
  await harness.client.call(rpc.campaign, { name: key })
  await changes.next()
  const waiting = app.call(rpc.lock, { name: key })
  await changes.next()
  const [observer, renewals] = [app.stream(rpc.observe), app.stream(rpc.leaseKeepAlive)]
  observer.send({ name: key })
  renewals.send({})
  await Promise.all([observer.responses.next(), renewals.responses.next()])
  await harness.registry.update((users) => users.remove('app'))
  renewals.send({})
  const ends = [waiting, observer.responses.next(), renewals.responses.next()]
  await Promise.all(ends.map((end) => assert.rejects(end)))
})

test('rate limits count the requests and bytes of each user', async (t) => {
  const harness = await startWithUsers(t)
  const { client, registry, skip } = harness
  const setLimits = (limits: object): void => {
    Object.assign(registry.limits, limits)
    registry.limitsChanged()
  }
  setLimits({ userCommandsPerSecondMax: 2, userBytesPerSecondMax: 1000 })
  const app = await logIn(t, harness, 'app')
  const burst = await Promise.allSettled(Array.from({ length: 50 }, () => app.call(rpc.range, { key })))
  assert.ok(burst.some(({ status }) => status === 'fulfilled'))
  assert.equal(burst.find((result) => result.status === 'rejected')?.reason.message, tooMany.message)
  await client.call(rpc.put, { key, value: Buffer.alloc(1_000_000) })
  await skip(minute)
  await app.call(rpc.range, { key })
  await skip(minute)
  await assert.rejects(app.call(rpc.range, { key }), tooMany)
  await assert.rejects(watch(app, { key }), tooMany)
})

test('rate limits count the first calls with a token that was issued through another listener', async (t) => {
  const harness = await startWithUsers(t)
  const { registry, host } = harness
  Object.assign(registry.limits, { userCommandsPerSecondMax: 2 })
  registry.limitsChanged()
  const options = { host: '127.0.0.1', port: 0, clock: realClock, router: host.router, registry, clientUrls: () => [] }
  const other = await listenEtcd(options)
  const app = new GrpcClient(`http://127.0.0.1:${other.port}`)
  t.after(() => [app.close(), other.close()])
  Object.assign(app.metadata, (await logIn(t, harness, 'app')).metadata)
  const burst = await Promise.allSettled(Array.from({ length: 90 }, () => app.call(rpc.range, { key })))
  const served = burst.filter(({ status }) => status === 'fulfilled').length
  assert.ok(served > 0 && served < 45, `${served} calls were served`)
})

test('a client with an old password locks nobody out, but one that guesses is locked out', async (t) => {
  const harness = await startWithUsers(t)
  const attempt = (password: string) => harness.client.call(rpc.authenticate, { name: 'app', password })
  Object.assign(harness.registry.limits, { loginFailuresMax: 2, loginDelayMs: 10 * minute })
  for (let i = 0; i < 3; i++) await assert.rejects(attempt('old'), /authentication failed/)
  await attempt('secret')
  for (const guess of ['a', 'b']) await assert.rejects(attempt(guess), /authentication failed/)
  await assert.rejects(attempt('secret'), tooMany)
})

test('logins, refusals, changes of users and administration are audited, without secrets', async (t) => {
  const harness = await startWithUsers(t)
  const { client, registry, logged } = harness
  const entries: AuditEntry[] = []
  registry.audit.write = (entry) => entries.push(entry)
  const app = await logIn(t, harness, 'app')
  await app.call(rpc.put, { key })
  for (const _ of [1, 2]) await assert.rejects(app.call(rpc.range, { key: bytes('a\nb') }), denied)
  await assert.rejects(app.call(rpc.snapshot, {}), denied)
  await assert.rejects(app.call(rpc.authenticate, { name: 'app', password: 'guess' }))
  await client.call(rpc.userAdd, { name: 'new', password: 'secret' })
  await assert.rejects(client.call(rpc.userGrantRole, { user: 'new', role: 'none' }))
  await client.call(rpc.alarm, { action: 'GET' })
  await client.call(rpc.alarm, { action: 'DEACTIVATE', alarm: 'NOSPACE' })
  await client.call(rpc.compact, { revision: 2 })
  await client.call(rpc.defragment, {})
  await client.call(rpc.snapshot, {})
  await assert.rejects(client.call(rpc.moveLeader, { targetID: 255n }), /bad leader transferee/)
  assert.deepEqual(
    entries.map(({ event, user, action, outcome, target = '' }) =>
      `${event} ${user} ${action} ${outcome} ${target}`.trim(),
    ),
    [
      'login app Authenticate ok',
      'login app Range denied',
      'admin app Snapshot denied',
      'login app Authenticate failed',
      'user default UserAdd allowed new',
      'user default UserAdd ok new',
      'user default UserGrantRole allowed new none',
      'user default UserGrantRole failed new none',
      'admin default Alarm ok DEACTIVATE NOSPACE',
      'admin default Defragment ok',
      'admin default Snapshot ok',
      'admin default MoveLeader failed ff',
    ],
  )
  assert.doesNotMatch(JSON.stringify([entries, logged]), /secret|guess/)
  assert.equal(logged[0], 'refused etcd Range from "app" at 127.0.0.1: no READ permission for "a\\nb"')
})

test('once a login is required, a client certificate has the rights of its user, or none', {
  skip: missingOpenssl(),
}, async (t) => {
  const authority = makeAuthority(temporaryFolder(t), 'ca')
  const ca = authority.certificate
  const tls = { ...authority.issue('server'), authorities: ca, clients: 'required' } as const
  const { url, registry, logged, host, store } = await startHarness(t, { tls })
  const [kube, app, idle, root] = ['kube', 'app', 'idle', 'root'].map((name) => {
    const { certificate: cert, key } = authority.issue(name)
    return new GrpcClient(url, { ca, cert, key })
  })
  await registry.update((users) => {
    users.setDefaultPassword('secret')
    users.set('app', appRules)
  })
  await assert.rejects(kube.call(rpc.range, { key }), denied)
  await registry.update((users) => users.set('root', ['on', '>unused', '~*', '+@all']))
  await app.call(rpc.put, { key })
  await assert.rejects(app.call(rpc.put, { key: bytes('other') }), denied)
  await registry.update((users) => users.remove('app'))
  host.attach(etcdShard, store)
  await assert.rejects(app.call(rpc.range, { key }), denied)
  assert.match(logged.at(-1)!, /Range from "app" .*no enabled user has this name/)

  await root.call(rpc.userAdd, { name: 'kube', options: { no_password: true } })
  await assert.rejects(kube.call(rpc.range, { key }), denied, 'a user without roles')
  await root.call(rpc.userGrantRole, { user: 'kube', role: 'root' })
  await kube.call(rpc.range, { key })

  await registry.update((users) => users.set('idle', ['on', '>unused']))
  await root.call(rpc.userGrantRole, { user: 'idle', role: 'root' })
  await idle.call(rpc.range, { key })
  for (const rule of ['off', 'on']) await registry.update((users) => users.set('idle', [rule]))
  await assert.rejects(idle.call(rpc.range, { key }), denied, 'its roles ended with it')

  await assert.rejects(new GrpcClient(url, { ca }).call(rpc.put, { key }))
  while (!/TLS handshake/.test(logged.at(-1)!)) await root.call(rpc.status, {})
})

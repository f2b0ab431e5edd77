/** Every method of the table has the same reply and effects whichever of its reads misses, beside a watch and a waiter. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { compareEveryMiss, smallSegments } from '@orbitkv/engine/suite'
import type { Init, Method } from '@orbitkv/grpc'
import { allKeys } from '../key-range.ts'
import { bytes, openStore, startHarness, watch } from '../server-suite.ts'
import { type RequestOf, rpc } from '../wire/methods.ts'

type Name = keyof typeof rpc

const key = bytes('a')
const value = bytes('new')
const range = { key, range_end: bytes('c') }
const office = { name: bytes('office') }
const leader = { ...office, key: bytes('office/1'), rev: 5, lease: 1n }
const noPassword = { options: { no_password: true } }

const samples: { readonly [Key in Name]: Init<RequestOf<Key>> } = {
  range: { ...range, limit: 1, revision: 3 },
  put: { key, value, lease: 2n, prev_kv: true },
  deleteRange: { ...range, prev_kv: true },
  txn: {
    compare: [{ key, target: 'VERSION', result: 'EQUAL', version: 2 }],
    success: [
      { request_put: { key, value, prev_kv: true } },
      { request_delete_range: { key: bytes('b') } },
      { request_range: range },
    ],
  },
  compact: { revision: 4 },
  watch: { create_request: { ...range, start_revision: 4, prev_kv: true } },
  leaseGrant: { ID: 3n, TTL: 600 },
  leaseRevoke: { ID: 1n },
  leaseKeepAlive: { ID: 1n },
  leaseTimeToLive: { ID: 1n, keys: true },
  leaseLeases: {},
  memberList: {},
  alarm: { action: 'GET' },
  status: {},
  defragment: {},
  hash: {},
  hashKv: { revision: 4 },
  moveLeader: {},
  snapshot: {},
  authEnable: {},
  authDisable: {},
  authStatus: {},
  authenticate: { name: 'root', password: 'secret' },
  userAdd: { name: 'bob', ...noPassword },
  userGet: { name: 'ann' },
  userList: {},
  userDelete: { name: 'ann' },
  userChangePassword: { name: 'root', password: 'other' },
  userGrantRole: { user: 'ann', role: 'root' },
  userRevokeRole: { name: 'ann', role: 'reader' },
  roleAdd: { name: 'writer' },
  roleGet: { role: 'reader' },
  roleList: {},
  roleDelete: { role: 'reader' },
  roleGrantPermission: { name: 'reader', perm: { permType: 'WRITE', ...range } },
  roleRevokePermission: { role: 'reader', key },
  lock: { name: bytes('door'), lease: 2n },
  unlock: { key: leader.key },
  campaign: { name: bytes('chair'), lease: 2n, value },
  proclaim: { leader, value },
  leader: office,
  observe: office,
  resign: { leader },
}
/** How many responses of each stream are compared. */
const streams: Partial<Record<Name, number>> = { watch: 2, leaseKeepAlive: 1, snapshot: 1, observe: 1 }
const needsPassword: readonly Name[] = ['authEnable', 'authDisable', 'authenticate', 'userChangePassword']
/** These fields hold a time, a port or something random. */
const varying = /^(cluster_id|member_id|TTL|token|clientURLs|blob)$/

function comparable(reply: unknown): string {
  const replace = (name: string, part: unknown) =>
    varying.test(name) || (name === 'leader' && typeof part === 'bigint')
      ? 0
      : typeof part === 'bigint'
        ? `${part}`
        : part
  return JSON.stringify(reply, replace)
}

async function setUp(t: TestContext, name: Name) {
  const { client, store, put } = await startHarness(t, { store: await openStore(undefined, smallSegments) })
  const isOfAccounts = rpc[name].path.includes('.Auth/')
  const call = (method: Name, request: object = samples[method]) =>
    client.call(rpc[method] as Method<object, object>, request)
  const logIn = async () =>
    Object.assign(client.metadata, { token: (await client.call(rpc.authenticate, samples.authenticate)).token })
  for (const ID of [1n, 2n]) await call('leaseGrant', { ID, TTL: 600 })
  for (const one of 'aba') await put(one, 'old', 1n)
  await call('campaign', { ...office, lease: 1n })
  const watcher = await watch(client, { ...allKeys, prev_kv: true })
  const waiter = call('campaign', { ...office, lease: 2n })
  waiter.catch(() => {})
  await watcher.eventsThrough(6)
  if (isOfAccounts) {
    await call('userAdd', needsPassword.includes(name) ? samples.authenticate : { name: 'root', ...noPassword })
    await call('userAdd', { name: 'ann', ...noPassword })
    for (const role of ['root', 'reader']) await call('roleAdd', { name: role })
    await call('roleGrantPermission', { name: 'reader', perm: { key } })
    await call('userGrantRole', { user: 'root', role: 'root' })
    await call('userGrantRole', { user: 'ann', role: 'reader' })
  }
  if (name === 'authenticate' || name === 'authDisable') await call('authEnable').then(logIn)

  async function act(): Promise<unknown> {
    if (name === 'moveLeader') return call(name, { targetID: watcher.created.header!.member_id })
    if (streams[name] === undefined) return call(name)
    const stream = client.stream(rpc[name] as Method<object, object>)
    stream.send(samples[name])
    const responses = []
    while (responses.length < streams[name]) responses.push(await stream.responses.next())
    return responses
  }

  async function observe(): Promise<unknown[]> {
    if (name === 'authEnable') await logIn()
    if (isOfAccounts) {
      const reads = ['authStatus', 'userList', 'userGet', 'roleList', 'roleGet'] as const
      return Promise.all(reads.map((read) => call(read).catch(String)))
    }
    await call('resign')
    const leases = [1n, 2n, 3n].map((ID) => call('leaseTimeToLive', { ID, keys: true }))
    const seen = await Promise.all([waiter, call('range', allKeys), ...leases])
    return [...seen, await watcher.eventsThrough(await put('end', ''))]
  }

  return { stores: [store], act: () => act().then(comparable), observe: () => observe().then(comparable) }
}

test('no method depends on which of its reads miss', async (t) => {
  let misses = 0
  for (const name of Object.keys(rpc) as Name[]) {
    await t.test(name, async (t) => {
      assert.ok(name in samples, `add a sample of ${name}`)
      misses += await compareEveryMiss(() => setUp(t, name))
    })
  }
  t.diagnostic(`${misses} misses`)
  assert.ok(misses > Object.keys(rpc).length)
})

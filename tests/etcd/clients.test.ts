/** etcdctl, the etcd3 package and plain HTTP clients work unchanged. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { Etcd3 } from 'etcd3'
import { temporaryFolder } from '../cli/orbit.ts'
import { startHarness } from './harness.ts'
import { etcdctl, noEtcd } from './reference.ts'

test('etcdctl', { skip: noEtcd }, async (t) => {
  const { url } = await startHarness(t)
  const script = [
    ['put a 1', /^OK$/],
    ['put a 2 --prev-kv', /^OK\na\n1$/],
    ['get a --rev=2', /^a\n1$/],
    ['lock job echo held', /held/],
    ['compaction 3', /compacted revision 3/],
    ['defrag', /Finished/],
    ['member list', /started, orbitkv/],
    ['endpoint health --cluster', /is healthy/],
    ['endpoint status', /3\.5\.13.*true/],
    ['user add root:secret', /created/],
    ['auth enable', /Enabled/],
    ['--user=root:secret del a', /^1$/],
  ] as const
  for (const [command, output] of script) assert.match(await etcdctl(url, ...command.split(' ')), output)
  await assert.rejects(etcdctl(url, 'get', 'a'), /user name is empty/)
  await assert.rejects(etcdctl(url, 'member', 'remove', '1'), /orbit cluster/)
})

test('etcdctl over TLS', { skip: noEtcd || missingOpenssl() }, async (t) => {
  const authority = makeAuthority(temporaryFolder(t).path, 'ca')
  const { url } = await startHarness(t, { tls: { ...authority.issue('server'), clients: 'none' } })
  assert.match(await etcdctl(url, `--cacert=${authority.certificateFile}`, 'endpoint', 'status'), /3\.5\.13/)
})

test('etcd3', async (t) => {
  const etcd = new Etcd3({ hosts: (await startHarness(t)).url })
  try {
    const watcher = await etcd.watch().prefix('node/').withPreviousKV().create()
    const lease = etcd.lease(600)
    await lease.put('node/1').value('up')
    assert.equal((await lease.keepaliveOnce()).TTL, '600')
    const [[, previous]] = await Promise.all([once(watcher, 'delete'), lease.revoke()])
    assert.equal(String(previous.value), 'up')
    await watcher.cancel()
    const increment = () =>
      etcd.stm({ retries: 20 }).transact(async (tx) => tx.put('n').value(((await tx.get('n').number()) ?? 0) + 1))
    await etcd.lock('lock').do(() => Promise.all(Array.from({ length: 5 }, increment)))
    assert.deepEqual(await etcd.getAll().strings(), { n: '5' })
  } finally {
    etcd.close()
  }
})

test('the JSON gateway', async (t) => {
  const { url } = await startHarness(t)
  const post = (path: string, body: unknown) =>
    fetch(`${url}/v3/${path}`, { method: 'POST', body: JSON.stringify(body) })
  const watch = await post('watch', { create_request: { key: btoa('a') } })
  await post('kv/put', { key: btoa('a'), value: btoa('1') })
  const kv = { key: 'YQ==', create_revision: '2', mod_revision: '2', version: '1', value: 'MQ==' }
  assert.deepEqual(JSON.parse(await (await post('kv/range', { key: btoa('a') })).text()).kvs, [kv])
  let lines = ''
  for await (const chunk of watch.body!) {
    lines += Buffer.from(chunk)
    if (lines.split('\n').length > 2) break
  }
  assert.deepEqual(JSON.parse(lines.split('\n')[1]!).result.events, [{ kv }])
  assert.deepEqual(await (await fetch(`${url}/version`)).json(), { etcdserver: '3.5.13', etcdcluster: '3.5.0' })
})

/** One contract for the coordinator on real etcd, with TLS and a password, and for its model in the simulation. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { connect as connectTcp, createServer } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB, Random } from '@orbitkv/base'
import { type Coordinator, connectEtcd, type Entry, Metadata, testSwap } from '@orbitkv/coordination'
import { realClock } from '@orbitkv/runtime'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { SimulatedCoordinator } from '@orbitkv/simulation'
import { newerEtcdProgram } from '../../tools/debian.mjs'
import { root, temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { eventually, waitMsMax } from '../support/wait.ts'
import { missingEtcd, startEtcd } from './harness.ts'

async function checkContract(coordinator: Coordinator): Promise<void> {
  const created = (await coordinator.swap({ key: 'a', expected: undefined, value: '1' }))!
  assert.equal(await coordinator.swap({ key: 'a', expected: undefined, value: 'x' }), undefined)
  assert.equal(await coordinator.swap({ key: 'a', expected: '0', value: 'x' }), undefined)
  assert.equal(await coordinator.swap({ key: 'absent', expected: '1', value: 'x' }), undefined)
  assert.equal(await coordinator.swap({ key: 'a', expected: '1', value: '2' }), created + 1)

  const seen: Entry[] = []
  const cancel = coordinator.watch(
    created,
    (entries) => seen.push(...entries),
    () => assert.fail('the watch broke'),
  )
  const lease = await coordinator.grant(60_000)
  await coordinator.swap({ key: 'b', expected: undefined, value: 'leased', lease })
  assert.equal(await coordinator.renew(lease), true)
  assert.deepEqual(await Promise.all([lease, '12345', lease].map((id) => coordinator.renew(id))), [true, false, true])
  await coordinator.revoke(lease)
  assert.equal(await coordinator.renew(lease), false)
  await eventually(() => seen.length === 3)
  cancel()

  const text = ({ key, value, revision }: Entry): string => `${revision - created} ${key}=${value}`
  assert.deepEqual(seen.map(text), ['1 a=2', '2 b=leased', '3 b=undefined'])
  const { entries, revision } = await coordinator.list()
  assert.deepEqual([entries.map(text), revision], [['1 a=2'], created + 3])

  await coordinator.swap({ key: 'c', expected: undefined, value: '3' })
  const changes = await coordinator.list(created + 1)
  assert.deepEqual([changes.entries.map(text), changes.revision, changes.count], [['4 c=3'], created + 4, 2])
  assert.deepEqual([await coordinator.retains?.(created), await coordinator.retains?.(created + 5)], [true, false])
}

test('the model of etcd', async () => {
  // Timers of the real clock do not keep the process alive.
  const keepAlive = setInterval(() => {}, 1000)
  await checkContract(new SimulatedCoordinator(realClock, new Random(1)).connect(realClock)).finally(() =>
    clearInterval(keepAlive),
  )
})

test('a process that stalls during its calls does not take etcd for dead', { skip: missingEtcd }, async (t) => {
  const { members, urls } = await startEtcd(temporaryFolder(t).path)
  const coordinator = await connectEtcd({ endpoints: urls, name: 'default', clock: realClock })
  t.after(() => members[0].kill().finally(() => coordinator.close()))
  const lease = await coordinator.grant(60_000)
  const onBreak = t.mock.fn()
  coordinator.watch(0, () => {}, onBreak)
  const calls = [coordinator.renew(lease), coordinator.grant(60_000).then(Boolean)]
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2100)
  assert.deepEqual(await Promise.all(calls), [true, true])
  assert.equal(onBreak.mock.callCount(), 0)
})

test('etcd behind a dead endpoint, with mutual TLS and a password', {
  skip: missingEtcd || missingOpenssl(),
}, async (t) => {
  const { path } = temporaryFolder(t)
  const authority = makeAuthority(path, 'etcd')
  const { certificate, certificateFile, key, keyFile } = authority.issue('localhost')
  const args = [
    `--cert-file=${certificateFile}`,
    `--key-file=${keyFile}`,
    `--trusted-ca-file=${authority.certificateFile}`,
    '--bcrypt-cost=4',
  ]
  const { members, urls } = await startEtcd(path, { scheme: 'https', args })
  t.after(() => members[0].kill())
  const etcdctl = [
    `--endpoints=${urls[0]}`,
    `--cacert=${authority.certificateFile}`,
    `--cert=${certificateFile}`,
    `--key=${keyFile}`,
    '--command-timeout=60s',
  ]
  for (const command of ['user add root:right', 'auth enable'])
    execFileSync('etcdctl', [...etcdctl, ...command.split(' ')], { stdio: 'pipe' })
  const connect = async (endpoints: string[], password: string): Promise<Coordinator> => {
    const tls = {
      rootCertificate: Buffer.from(authority.certificate),
      certChain: Buffer.from(certificate),
      privateKey: Buffer.from(key),
    }
    const coordinator = await connectEtcd({
      endpoints,
      name: 'test',
      clock: realClock,
      tls,
      auth: { username: 'root', password },
    })
    t.after(() => coordinator.close())
    return coordinator
  }
  const dead = `https://127.0.0.1:${await freePort()}`
  const coordinator = await connect([dead, ...urls], 'right')
  await eventually(() => coordinator.list())
  await checkContract(coordinator)
  await assert.rejects((await connect(urls, 'wrong')).list(), { code: 'coordinator.denied' })
  await assert.rejects((await connect([dead], 'right')).list(), { code: 'coordinator.unavailable' })
})

test('a read of a sole etcd member is repeated after a timeout', { skip: missingEtcd }, async (t) => {
  const { members, urls } = await startEtcd(temporaryFolder(t).path)
  t.after(() => members[0].kill())
  let timers = 0
  const clock = Object.create(realClock)
  // The first attempt times out at once, and no later one does.
  clock.after = (_delayMs: number, run: () => void) => {
    if (timers++ === 0) run()
    return { cancel() {} }
  }
  clock.now = () => Date.now() + waitMsMax
  const coordinator = await connectEtcd({ endpoints: urls, name: 'test', clock })
  t.after(() => coordinator.close())
  assert.deepEqual((await coordinator.list()).entries, [])
  assert.equal(timers, 2)
})

test('a copy of the records recovers from a compaction and from a restart of etcd', {
  skip: missingEtcd,
}, async (t) => {
  const { members, urls } = await startEtcd(temporaryFolder(t).path)
  t.after(() => members[0].kill())
  const connect = async (): Promise<Coordinator> => {
    const coordinator = await connectEtcd({ endpoints: urls, name: 'test', clock: realClock })
    t.after(() => coordinator.close())
    return coordinator
  }
  const [writer, watched] = [new Metadata(await connect()), await connect()]
  const write = (text: string) => eventually(() => writer.update('shared', 'a', () => ({ text, sequence: 1 })))
  const copy = new Metadata(watched)
  const follows = async (text: string): Promise<void> => {
    await eventually(() => copy.watch().then(() => true))
    await write(text)
    await eventually(() => copy.get('shared', 'a')?.text === text)
  }
  await follows('first')
  await follows('second')
  assert.equal(copy.generation, 1, 'a watch is restarted without reading all records')

  const list = watched.list.bind(watched)
  const overtaken = t.mock.method(watched, 'list', async (after?: number) => {
    const listing = await list(after)
    for (const text of ['missed', 'missed too']) await write(text)
    execFileSync('etcdctl', [`--endpoints=${urls[0]}`, '--command-timeout=60s', 'compact', `${listing.revision + 2}`])
    return listing
  })
  copy.unwatch()
  await copy.watch()
  overtaken.mock.restore()
  await eventually(() => !copy.isWatching)
  await follows('compacted')

  await members[0].kill()
  await eventually(() => !copy.isWatching)
  await members[0].start()
  await follows('restarted')
})

test('a full etcd refuses even a swap that cannot match, until the steps of the manual free it', {
  skip: missingEtcd,
}, async (t) => {
  const { members, urls } = await startEtcd(temporaryFolder(t).path, { args: [`--quota-backend-bytes=${2 * MiB}`] })
  t.after(() => members[0].kill())
  const coordinator = await connectEtcd({ endpoints: urls, name: 'test', clock: realClock })
  t.after(() => coordinator.close())
  const testWrite = () => coordinator.swap({ key: 'test/write', expected: 'never stored', value: '{}' })
  const { revision } = await coordinator.list()
  assert.equal(await testWrite(), undefined)
  assert.deepEqual(await coordinator.list(), { entries: [], revision })

  const lease = await coordinator.grant(600_000)
  const fill = async (): Promise<void> => {
    for (let count = 0, expected: string | undefined; count < 1000; count++) {
      const value = String(count).padEnd(100_000)
      await coordinator.swap({ key: 'large', expected, value })
      expected = value
    }
  }
  await assert.rejects(fill(), /database space exceeded/)
  await assert.rejects(testWrite(), /database space exceeded/)
  assert.equal(await coordinator.renew(lease), true)

  const [steps] = readFileSync(join(root, 'docs/cluster.md'), 'utf8').match(/^etcdctl compact[^`]*/m)!
  const env = { ...process.env, ETCDCTL_ENDPOINTS: urls[0], ETCDCTL_COMMAND_TIMEOUT: '60s' }
  assert.equal(await coordinator.retains?.(1), true)
  execFileSync('sh', ['-ec', steps], { env, stdio: 'pipe' })
  assert.equal(await coordinator.retains?.(1), false)
  assert.equal(await testWrite(), undefined)
  assert.ok(await coordinator.swap({ key: 'small', expected: undefined, value: '1' }))
})

for (const [version, program, missing] of [
  ['3.4', 'etcd', false],
  ['3.5', newerEtcdProgram, !existsSync(newerEtcdProgram) && 'etcd 3.5 is not installed (Debian 13: etcd-server)'],
] as const) {
  for (const tokens of ['simple', 'jwt']) {
    const skip = missing || missingEtcd || missingOpenssl()
    test(`etcd ${version} is secured while in use, with client certificates and ${tokens} tokens`, {
      skip,
    }, async (t) => {
      const { path } = temporaryFolder(t)
      const authority = makeAuthority(path, 'etcd')
      const own = authority.issue('root')
      writeFileSync(join(path, 'signing.key'), 'a key for this test')
      const args = [`--cert-file=${own.certificateFile}`, `--key-file=${own.keyFile}`, '--bcrypt-cost=4']
      args.push('--client-cert-auth', `--trusted-ca-file=${authority.certificateFile}`)
      if (tokens === 'jwt') args.push(`--auth-token=jwt,sign-method=HS512,priv-key=${path}/signing.key,ttl=4s`)
      const { members, urls } = await startEtcd(path, { program, scheme: 'https', args })
      t.after(() => members[0].kill())
      const etcdctl = (...commands: string[]): void => {
        const flags = `--endpoints=${urls[0]} --cacert=${authority.certificateFile} --cert=${own.certificateFile} --key=${own.keyFile}`
        for (const command of commands)
          execFileSync('etcdctl', `${flags} --command-timeout=60s ${command}`.split(' '), { stdio: 'pipe' })
      }
      let connections = 0
      const port = await freePort()
      const relay = createServer((socket) => {
        connections++
        t.after(() => [socket, upstream].map((end) => end.destroy()))
        const upstream = connectTcp(Number(new URL(urls[0]).port), '127.0.0.1').on('error', () => socket.destroy())
        socket
          .on('error', () => upstream.destroy())
          .pipe(upstream)
          .pipe(socket)
      }).listen(port, '127.0.0.1')
      t.after(() => relay.close())
      const tlsOf = ({ certificate, key }: typeof own) => ({
        rootCertificate: Buffer.from(authority.certificate),
        certChain: Buffer.from(certificate),
        privateKey: Buffer.from(key),
      })
      // No call times out, however busy the machine is.
      const clock = { ...realClock, now: () => Date.now() + waitMsMax, after: () => ({ cancel() {} }) }
      const auth = { username: 'orbit', password: 'first' }
      const endpoints = [`https://localhost:${port}`]
      const coordinator = await connectEtcd({
        endpoints,
        name: 'test',
        clock,
        auth,
        tls: tlsOf(authority.issue('node')),
      })
      t.after(() => coordinator.close())
      const lease = await coordinator.grant(600_000)
      const assertWorks = async (): Promise<void> => {
        assert.equal(await coordinator.renew(lease), true)
        await coordinator.list()
        assert.equal(await coordinator.swap(testSwap), undefined)
      }

      etcdctl('user add root:top', 'user add orbit:first', 'role add orbit', 'user grant-role orbit orbit')
      etcdctl('role grant-permission orbit readwrite --prefix /orbit/', 'auth enable')
      await checkContract(coordinator)
      await coordinator.swap({ key: 'leased', expected: undefined, value: '', lease })
      etcdctl('user add other:password')
      await assertWorks()
      if (tokens === 'jwt') await sleep(5100).then(assertWorks)

      const [first, second] = ['1', '2'].map((digit) => digit.repeat(1.4 * MiB))
      assert.ok(await coordinator.swap({ key: 'large', expected: undefined, value: first }))
      assert.equal(await coordinator.swap({ key: 'large', expected: second, value: '' }), undefined)
      assert.ok(await coordinator.swap({ key: 'large', expected: first, value: second }))
      for (const spareBytes of [MiB / 4, MiB]) {
        const room = new Metadata(coordinator).assertRoom('large', { text: first, sequence: 1 }, spareBytes)
        await assert.rejects(room, { code: 'coordinator.too_large' })
      }
      assert.equal(connections, 1, 'logins, calls and streams share a connection')

      coordinator.useTls(tlsOf(makeAuthority(path, 'foreign').issue('node')))
      await assert.rejects(coordinator.list(), { code: 'coordinator.unavailable' })
      coordinator.useTls(tlsOf(authority.issue('renewed')))
      await assertWorks()
      etcdctl('user delete orbit')
      await assert.rejects(coordinator.swap(testSwap), { code: 'coordinator.denied' })
      etcdctl('auth disable')
      await eventually(() => assertWorks().then(() => true))
    })
  }
}

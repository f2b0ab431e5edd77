/** What an import says about each kind and version of Redis server, and how it goes on after a logout. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { runInProcess, startInProcess } from '@orbitkv/node/in-process'
import { condaProgram, condaRedis } from '../../tools/conda.mjs'
import { RawClient } from '../redis/resp.ts'
import { startRealRedis } from '../redis/servers.ts'
import { temporaryFolder } from '../support/files.ts'
import { launcher } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { cleanEnvironment, nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { type Command, textOf, textsOf } from './redis-contents.ts'
import { skip as lacksRedis, startTarget } from './redis-servers.ts'

const programs = {
  'Redis 6.2': condaRedis(6),
  'Redis 7.0': lacksRedis ? undefined : 'redis-server',
  'Redis 8': condaRedis(8),
  Valkey: condaProgram('valkey-server'),
}
type Name = keyof typeof programs

const needing = (name: Name) => ({ skip: programs[name] === undefined && `${name} is not installed` })

async function start(t: TestContext, name: Name, ...flags: string[]) {
  const redis = await startRealRedis(flags, programs[name])
  const client = await RawClient.connect(redis.port)
  t.after(() => {
    client.close()
    return redis.close()
  })
  const run = async (...commands: Command[]): Promise<void> => {
    for (const reply of await client.pipeline(commands)) assert.ok(!('error' in reply), JSON.stringify(reply))
  }
  return { url: `redis://127.0.0.1:${redis.port}`, port: redis.port, client, run }
}

async function copy(t: TestContext, url: string, ...flags: string[]) {
  const target = await startTarget(t)
  const again = (from: string, ...more: string[]) =>
    runInProcess(['import', from, '--url', target.url, ...more], { folder: temporaryFolder(t).path })
  const refusal = flags.includes('skip') ? (await again(url)).stderr : ''
  assert.equal(/cli\.left_out/.test(refusal), flags.includes('skip'), refusal)
  const { code, stdout, stderr } = await again(url, ...flags)
  assert.equal(code, 0, stderr)
  return { said: stderr + stdout, target: target.client, again }
}

for (const name of Object.keys(programs) as Name[]) {
  test(
    `${name}: a replica is copied only with a flag, since it may lag even while its link is up`,
    needing(name),
    async (t) => {
      const primary = await start(t, name, '--repl-diskless-sync-delay', '0')
      const replica = await start(t, name, '--replicaof', '127.0.0.1', String(primary.port))
      const linkIs = (status: string) =>
        eventually(async () => textOf(await replica.client.call('INFO')).includes(`link_status:${status}`) || undefined)
      await linkIs('up')
      await primary.run(['SET', 'early', 1], ['HSET', 'hash', 'a', 1], ['WAIT', 1, 0])
      const linked = await copy(t, replica.url, '--on-error', 'skip')
      assert.match(linked.said, /^2 keys compared; .* has all but what --on-error skip has accepted$/m)
      assert.match((await linked.again(replica.url, '--replace')).stderr, /import from the primary, or pass --on-error/)
      await replica.run(['CONFIG', 'SET', 'masterauth', 'outdated'])
      await primary.run(['CLIENT', 'KILL', 'TYPE', 'replica'], ['SET', 'late', 1])
      await linkIs('down')
      const { said, target, again } = await copy(t, replica.url, '--on-error', 'skip')
      assert.match(said, new RegExp(`any writes of the primary 127.0.0.1:${primary.port}`))
      assert.doesNotMatch(said, /verified/)
      assert.match((await again(primary.url, '--replace')).stdout, /^verified: 3 keys/m)
      assert.equal(textOf(await target.call('GET', 'late')), '1')
    },
  )

  test(`${name}: a user without channels follows by comparing`, needing(name), async (t) => {
    const source = await start(t, name)
    const target = await startTarget(t)
    await source.run(['ACL', 'SETUSER', 'mover', 'on', '>secret', '~*', '+@all', 'resetchannels'])
    const args = ['import', source.url.replace('//', '//mover:secret@'), '--url', target.url, '--follow']
    const run = startInProcess(args, { folder: temporaryFolder(t).path })
    await run.says(/following .* by comparing/)
    assert.equal(textsOf(await source.client.call('CONFIG', 'GET', 'notify-keyspace-events'))[1], '')
    await source.run(['SET', 'late', 1])
    run.interrupt()
    const { stdout, stderr } = await run.finished
    assert.match(stderr + stdout, /1 user besides the default one.*^verified: 1 key/ms)
  })

  test(`${name}: keys that expire during the comparisons are no sign of a writer`, needing(name), async (t) => {
    const source = await start(t, name)
    const target = await startTarget(t)
    const lifeMs = (id: number): number => 100 + id
    for (let id = 0; id < 1500; id += 2)
      await source.run(['SET', id, id, 'PX', lifeMs(id)], ['HSET', id + 1, 'a', 1], ['PEXPIRE', id + 1, lifeMs(id)])
    const args = ['import', source.url, '--url', target.url, '--follow']
    const run = startInProcess(args, { folder: temporaryFolder(t).path })
    await run.says(/following/)
    run.interrupt()
    const { stdout, stderr } = await run.finished
    assert.match(stdout, /^verified/m, stderr)
    await eventually(async () => textsOf(await target.client.call('KEYS', '*')).length === 0 || undefined)
  })
}

for (const name of ['Redis 8', 'Valkey'] as const) {
  test(`${name}: expiring fields and function libraries are left out only with a flag`, needing(name), async (t) => {
    const source = await start(t, name)
    await source.run(
      ['HSET', 'session', 'user', 'ann', 'code', 1],
      ['HEXPIRE', 'session', 3600, 'FIELDS', 1, 'code'],
      ['FUNCTION', 'LOAD', "#!lua name=shop\nredis.register_function('one', function() return 1 end)"],
    )
    const { said } = await copy(t, source.url, '--on-error', 'skip')
    assert.match(said, /1 function library.*the expiry of hash fields in 1 key.*has all but/s)
  })
}

test(
  'Redis 8: handed-back messages can be claimed in the copy, and the summary says so',
  needing('Redis 8'),
  async (t) => {
    const source = await start(t, 'Redis 8')
    await source.run(
      ...['1-1', '1-2', '1-3'].map((id) => ['XADD', 'jobs', id, 'a', 1]),
      ['XGROUP', 'CREATE', 'jobs', 'g', 0],
      ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'jobs', '>'],
      ['XNACK', 'jobs', 'g', 'FAIL', 'IDS', 1, '1-1'],
      ['XNACK', 'jobs', 'g', 'FATAL', 'IDS', 1, '1-2'],
      ['XADD', 'events', 'IDMP', 'producer', 'first', '*', 'a', 1],
    )
    const { said, target } = await copy(t, source.url, '--on-error', 'skip')
    assert.match(said, /that XNACK handed back in 1 stream.*the idempotency IDs of 1 stream.*^2 keys compared/ms)
    const claim = ['XAUTOCLAIM', 'jobs', 'g', 'next', 3_600_000, 0, 'JUSTID']
    const claimed = await target.call(...claim)
    assert.match(JSON.stringify(claimed), /1-1.*1-2/)
    assert.deepEqual(claimed, await source.client.call(...claim))
  },
)

test('a node of a Redis Cluster is named by an export and a scan', needing('Redis 7.0'), async (t) => {
  const busPorts = [await freePort(), await freePort()]
  const [one, two] = await Promise.all(
    busPorts.map((port) => start(t, 'Redis 7.0', '--cluster-enabled', 'yes', '--cluster-port', String(port))),
  )
  await one.run(['CLUSTER', 'ADDSLOTSRANGE', 0, 8191])
  await two.run(['CLUSTER', 'ADDSLOTSRANGE', 8192, 16_383], ['CLUSTER', 'MEET', '127.0.0.1', one.port, busPorts[0]])
  await eventually(async () => textOf(await one.client.call('CLUSTER', 'INFO')).includes('state:ok') || undefined)
  await one.run(['SET', 'b', 1])
  const orbit = (...args: string[]) => runInProcess([...args, '--url', one.url], { folder: temporaryFolder(t).path })
  assert.match((await orbit('export', 'part.csv')).stderr, /cli\.server_partial/)
  const exported = await orbit('export', 'part.csv', '--on-error', 'skip')
  assert.deepEqual([exported.code, /exported 1 record.*one node of a Redis Cluster/s.test(exported.stderr)], [0, true])
  const { code, stdout, stderr } = await orbit('scan', '--keys-only')
  assert.deepEqual([code, stdout, /one node of a Redis Cluster/.test(stderr)], [0, 'b\n', true])
})

test('an import without a terminal goes on after a hangup, and still cuts over', needing('Redis 7.0'), async (t) => {
  const source = await start(t, 'Redis 7.0')
  const target = await startTarget(t)
  const folder = temporaryFolder(t).path
  const log = openSync(join(folder, 'nohup.out'), 'a')
  const args = [process.execPath, ...nodeFlags, launcher, 'import', source.url, '--url', target.url, '--follow']
  const child = spawn('nohup', args, {
    cwd: folder,
    env: cleanEnvironment(),
    stdio: ['ignore', log, log],
  })
  const exited = once(child, 'exit')
  closeSync(log)
  t.after(() => child.kill('SIGKILL'))
  const output = (): string => readFileSync(join(folder, 'nohup.out'), 'utf8')
  await eventually(async () => output().includes('following') || undefined)
  child.kill('SIGHUP')
  await source.run(['SET', 'late', 1])
  await eventually(async () => textsOf(await target.client.call('KEYS', 'late'))[0])
  child.kill('SIGTERM')
  assert.deepEqual(await exited, [0, null])
  assert.match(output(), /^verified: 1 key/m)
})

test('an import from standard input cannot ignore a hangup, which may cut its input short', async (t) => {
  const args = ['import', '-', '--format', 'csv', '--ignore-hangup']
  assert.match((await runInProcess(args, { folder: temporaryFolder(t).path })).stderr, /cli\.flag_not_here/)
})

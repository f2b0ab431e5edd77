/** Every command on a sharded directory with an etcd store, and backups of the server that runs on it. */

import assert from 'node:assert/strict'
import { existsSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { schemas } from '@orbitkv/node'
import { open } from 'orbitkv'
import { RawClient } from '../redis/resp.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitJson, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'

preferThisProcess()

const keys = Array.from({ length: 30 }, (_, i) => `key:${String(i).padStart(2, '0')}`)

test('a sharded directory', async (t) => {
  const folder = temporaryFolder(t).path
  const ok = async (...args: string[]) => (await orbitOk(args, { folder })).stdout
  const keysIn = async (data: string, ...args: string[]) =>
    (await ok('scan', '--keys-only', '--data', data, ...args)).trimEnd().split('\n')
  const refusal = async (...args: string[]) => (await orbit(args, { folder })).stderr
  const ports = ['--etcd-port', String(await freePort())]
  const env = { ORBIT_BACKUP_TARGET: join(folder, 'backups'), ORBIT_DEBUG: '1' }
  const server = await startServer(['--data', 'data', '--workers', '2', '--shards', '3', ...ports], { folder, env })
  t.after(() => server.stop())
  const client = await RawClient.connect(server.port)
  for (const key of keys) await client.call('SET', key, `value of ${key}`)
  await sleep(2)
  const before = new Date().toISOString()

  await t.test('is backed up through its server, which reports the age of each backup', async () => {
    const made = await orbitJson<{ stores: { directory: string }[] }>(
      ['backup', '--url', server.url],
      schemas.backup.fields,
    )
    const directories = made.stores.map(({ directory }) => directory)
    assert.deepEqual(directories, ['shard-000', 'shard-001', 'shard-002', 'etcd'])
    await ok('restore', '--from', 'backups', '--data', 'online')
    assert.deepEqual(await keysIn('online'), keys)
    const [page] = await server.run.says(/http:\/\/[\d.:]+\/metrics/, 'stderr')
    const metrics = await (await fetch(page)).text()
    assert.equal(metrics.match(/^orbit_backup_age_seconds\{shard="\d+"\} [\d.]+$/gm)?.length, 4)
    assert.match(await refusal('backup', '--to', 'other'), /--url.*cli\.folder_in_use/)
    assert.match(await refusal('backup', '--url', server.url, '--to', 'other'), /cli\.flags_conflict/)
  })

  await t.test('has its last writes archived by a clean stop, and restores to any time', async () => {
    await client.call('SET', 'last', 'write')
    client.close()
    assert.equal((await server.stop()).code, 0)
    await orbitJson(['restore', '--from', 'backups', '--data', 'newest'], schemas.restore.fields, { folder })
    assert.equal(await ok('get', 'last', '--data', 'newest'), 'write')
    assert.ok(existsSync(join(folder, 'newest/etcd/orbit.json')))
    // Leftovers of an interrupted restore are replaced.
    mkdirSync(join(folder, 'earlier/shard-000'), { recursive: true })
    for (const name of ['restore.unfinished', 'shard-000/orbit.json']) writeFileSync(join(folder, 'earlier', name), '')
    await ok('restore', '--from', 'backups', '--data', 'earlier', '--at', before)
    assert.deepEqual(await keysIn('earlier'), keys)
    assert.match(await refusal('restore', '--from', 'backups', '--data', 'earlier'), /backup\.not_empty/)
    assert.match(await refusal('restore', '--from', 'backups', '--data', 'none', '--at', '3'), /backup\.needs_time/)
  })

  await t.test('is read, written and compacted by the commands', async () => {
    await ok('put', 'user:1', 'Ada')
    const shard = await open(join(folder, 'data/shard-001'), { readOnly: true })
    assert.ok(shard.has('user:1'))
    await shard.close()
    assert.equal(await ok('del', 'last', 'key:00', 'key:01', 'none'), 'deleted 3 of 4\n')
    await ok('compact')
    assert.deepEqual(await keysIn('data', '--reverse', '--limit', '4'), ['user:1', 'key:29', 'key:28', 'key:27'])
    assert.equal(JSON.parse(await ok('stats', '--json')).stats.keysLive, 29)
    assert.match(await ok('unlock'), /no stale lock/)
  })

  await t.test('is backed up offline, and a shard without a backup is detected', async () => {
    await ok('backup', '--to', 'offline')
    assert.match(await ok('backup', 'verify', '--to', 'offline'), /^valid: .* 4 backups/)
    assert.match(await ok('backup', 'prune', '--to', 'offline', '--keep', '30d'), /4 backups kept/)
    rmSync(globSync(join(folder, 'offline/sets/*-2-*'))[0])
    // Each shard's directory has a copy of its member record.
    await ok('restore', '--from', 'offline', '--data', 'from-copy')
    for (const copies of globSync(join(folder, 'offline/*/members'))) rmSync(copies, { recursive: true })
    assert.match(await refusal('restore', '--from', 'offline', '--data', 'none'), /shard 2.*backup\.shard_missing/)
    assert.match(await refusal('backup', 'verify', '--to', 'offline'), /cli\.backup_damaged/)
    // Version 0.1 wrote no member records.
    rmSync(join(folder, 'offline/sets'), { recursive: true })
    await ok('restore', '--from', 'offline', '--data', 'old')
    assert.equal(await ok('get', 'user:1', '--data', 'old'), 'Ada')
  })

  await t.test('is verified, and repaired into a complete directory', async () => {
    const [log] = globSync(join(folder, 'newest/shard-001/log-00/*.log')).sort()
    const bytes = readFileSync(log)
    const offset = bytes.indexOf('value of ')
    const lost = bytes.toString('latin1', offset + 9, offset + 15)
    bytes[offset] ^= 1
    writeFileSync(log, bytes)
    const damaged = await orbit(['verify', '--data', 'newest'], { folder })
    assert.match(damaged.stdout + damaged.stderr, /shard-001.*damaged at byte/)
    assert.equal(damaged.code, 5)
    await ok('repair', '--data', 'newest')
    await ok('verify', '--data', 'newest.repaired')
    assert.deepEqual(await keysIn('newest.repaired'), [...keys.filter((key) => key !== lost), 'last'])
  })
})

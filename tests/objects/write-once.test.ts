/** Backups and the cold tier in buckets that keep their objects: under a retention policy, and under MinIO's Object Lock. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { CreateBucketCommand, ListObjectVersionsCommand, PutObjectLockConfigurationCommand } from '@aws-sdk/client-s3'
import { BackupRepository, backUp, pruneBackups, removeSuperseded, verifyBackups } from '@orbitkv/backup'
import { day, hour, minute } from '@orbitkv/base'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { restore, type Store, tiersOf } from 'orbitkv'
import { orbitOk, preferThisProcess } from '../support/orbit.ts'
import { adjustableClock, assertWhole, directories, fill, openTiered } from '../tiering/stores.ts'
import { errorAnswer, noMinio, openBucket, s3Env, startS3 } from './servers.ts'

preferThisProcess()

/** A bucket that refuses to replace or delete an object for `retentionMs`, as Google does. */
async function startRetaining(t: TestContext, clock: Clock, retentionMs: number) {
  const stored = new Map<string, { body: Buffer; time: number }>()
  const server = createServer(async (request, response) => {
    const body = await buffer(request)
    const { pathname, searchParams: query } = new URL(request.url!, 'http://127.0.0.1')
    const key = pathname.slice('/bucket/'.length)
    const object = stored.get(key)
    if (query.has('list-type')) {
      const prefix = query.get('prefix')!
      const cut = (name: string) =>
        (query.has('delimiter') && name.slice(0, name.indexOf('/', prefix.length) + 1)) || name
      const names = new Set(
        [...stored.keys()]
          .filter((name) => name.startsWith(prefix))
          .sort()
          .map(cut),
      )
      const entries = [...names].map((name) =>
        name.endsWith('/')
          ? `<CommonPrefixes><Prefix>${name}</Prefix></CommonPrefixes>`
          : `<Contents><Key>${name}</Key></Contents>`,
      )
      return response.end(`<ListBucketResult>${entries.join('')}</ListBucketResult>`)
    }
    if (request.method === 'GET' || request.method === 'HEAD') {
      if (object) response.setHeader('content-length', object.body.length)
      return object ? response.end(object.body) : errorAnswer(404, 'NoSuchKey')(request, response, 0)
    }
    if (object && clock.now() < object.time + retentionMs)
      return errorAnswer(403, 'RetentionPolicyNotMet')(request, response, 0)
    if (request.method === 'PUT') stored.set(key, { body, time: clock.now() })
    else stored.delete(key)
    return response.end()
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const objects = await openBucket(endpoint, { settings: { enable_server_side_encryption: 'false' } })
  return {
    target: `gs://bucket?endpoint=${endpoint}`,
    vault: new BackupRepository({ objects, clock, randomUint32: realRandomUint32 }),
    count: (prefix: string) => [...stored.keys()].filter((name) => name.startsWith(prefix)).length,
  }
}

async function empty(store: Store) {
  for await (const { key } of store.rangeAsync()) await store.delete(key)
  await store.compact()
}

test('backups continue under a retention policy, and pruning removes each chain when it may', async (t) => {
  const { root, data } = directories(t)
  const { clock, advance } = adjustableClock()
  const { target, vault } = await startRetaining(t, clock, 2.5 * day)
  const store = await openTiered(data, undefined, { clock })
  t.after(() => store.close())
  let storeId = ''
  let revision = 0
  for (let round = 0; round < 4; round++) {
    advance(day)
    for (const kind of ['full', 'archive', 'incremental', 'archive', 'incremental'] as const) {
      await store.put('key', `${round} ${kind}`)
      const manifest = (await backUp(store, { vault, disk: realDisk(), clock, kind })).manifest!
      storeId = manifest.storeId
      revision = manifest.end.revision
      if (kind === 'incremental') assert.equal(manifest.pieces.length, 2, 'an archive is inherited once')
    }
    await vault.writeMember({ set: 'set', shard: 0, directory: 'shard-000', storeId })
  }
  const prune = () => pruneBackups({ vault, clock, storeId, keepMs: 0 })
  // The archive that closes a chain is written with the next full backup, so it is the youngest of its chain.
  assert.deepEqual(await prune(), {
    backupsRemoved: 0,
    piecesRemoved: 0,
    backupsKept: 23,
    backupsRetained: 18,
    piecesRetained: 0,
  })
  advance(day)
  assert.deepEqual(await prune(), {
    backupsRemoved: 6,
    piecesRemoved: 6,
    backupsKept: 17,
    backupsRetained: 12,
    piecesRetained: 0,
  })
  assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
  assert.equal((await restore(target, `${root}/restored`)).revision, revision)

  const successor = await openTiered(`${root}/successor`, undefined, { clock })
  const { manifest } = await backUp(successor, { vault, disk: realDisk(), clock, kind: 'full' })
  await successor.close()
  const [former] = await vault.members()
  const members = [former, { ...former, storeId: manifest!.storeId }]
  assert.deepEqual(await removeSuperseded({ top: vault, vault }, members, clock.now()), members)
  assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
  advance(3 * day)
  assert.deepEqual(await removeSuperseded({ top: vault, vault }, members, clock.now()), members.slice(1))
})

test('under a retention policy, claims protect cold objects, and everything is deleted in the end', async (t) => {
  const { root, data } = directories(t)
  const { clock, advance } = adjustableClock()
  const { target: coldTarget, count } = await startRetaining(t, clock, 5 * hour)
  const open = (path: string) => openTiered(path, { coldTarget }, { clock })
  const original = await open(data)
  await fill(original)
  await tiersOf(original).move('cold')
  await original.backup(`${root}/backups`)
  await restore(`${root}/backups`, `${root}/restored`)
  const restored = await open(`${root}/restored`)
  t.after(() => restored.close())
  await empty(original)
  const passes = async (hours: number, ...stores: Store[]) => {
    for (let i = 0; i < hours; i++) {
      for (const store of stores) await tiersOf(store).claim()
      await tiersOf(stores[0]).release(new Date(clock.now() + minute))
      advance(hour)
    }
  }
  await passes(8, original, restored)
  await assertWhole(restored)
  await original.close()
  const oldCount = count('cold/')
  await fill(restored, 1)
  await tiersOf(restored).move('cold')
  const youngCount = count('cold/') - oldCount
  assert.ok(oldCount > 0 && youngCount > 0)
  await empty(restored)
  await passes(3, restored)
  assert.equal(count('cold/'), youngCount, 'the young objects are retained, and the old ones are deleted')
  await passes(4, restored)
  assert.equal(count('cold/'), 0)
  advance(6 * hour)
  const other = await open(`${root}/other`)
  t.after(() => other.close())
  await fill(other)
  await tiersOf(other).move('cold')
  await passes(1, other)
  const owners = new Set<string>()
  for await (const key of (await openBucket(new URL(coldTarget).searchParams.get('endpoint')!)).list('claims/'))
    owners.add(key.slice(7, 23))
  assert.equal(owners.size, 1, 'withdrawn claims are deleted by another store')
})

test('under Object Lock, nothing of a backup or of the cold tier is replaced or hidden', {
  skip: noMinio,
}, async (t) => {
  const { root, data } = directories(t)
  const { client, endpoint, close } = await startS3()
  t.after(close)
  const Bucket = 'locked'
  await client.send(new CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }))
  const Rule = { DefaultRetention: { Mode: 'COMPLIANCE' as const, Days: 1 } }
  await client.send(
    new PutObjectLockConfigurationCommand({ Bucket, ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule } }),
  )
  const target = `s3://locked/backups?endpoint=${endpoint}`
  const tiering = { coldTarget: `s3://locked/tier?endpoint=${endpoint}` }
  const { clock, advance } = adjustableClock()
  advance(-5 * hour)
  const store = await openTiered(data, tiering, { clock })
  t.after(() => store.close())
  const objects = await openBucket(endpoint, { bucket: Bucket, prefix: 'backups' })
  const vault = new BackupRepository({ objects, clock, randomUint32: realRandomUint32 })
  for (let round = 0; round < 2; round++) {
    await fill(store, round)
    await tiersOf(store).move('cold')
    await backUp(store, { vault, disk: realDisk(), clock, kind: 'full' })
    await vault.writeMember({ set: (await vault.stores())[0], shard: 1, directory: 'etcd', storeId: 'a'.repeat(32) })
  }
  await empty(store)
  for (let pass = 0; pass < 2; pass++) {
    advance(hour)
    await tiersOf(store).release(new Date(clock.now()))
  }
  const [storeId] = await vault.stores()
  const report = await pruneBackups({ vault, clock, storeId, keepMs: 0 })
  assert.deepEqual(
    [report.backupsRemoved, report.piecesRemoved, report.backupsRetained],
    [0, 0, report.backupsKept - 1],
  )
  const { Versions = [], DeleteMarkers } = await client.send(new ListObjectVersionsCommand({ Bucket }))
  assert.equal(DeleteMarkers, undefined)
  assert.deepEqual(
    Versions.filter(({ IsLatest, Key }) => !IsLatest && !Key!.startsWith('tier/claims/')),
    [],
  )
  await restore(target, `${root}/restored`)
  // The retention period ends at the newest backup.
  await backUp(store, { vault, disk: realDisk(), clock, kind: 'incremental' })
  const env = { ...s3Env, ORBIT_BACKUP_KEEP: '1h', ORBIT_BACKUP_FULL_EVERY: '1h' }
  assert.match((await orbitOk(['backup', 'prune', '--to', target], { env })).stdout, /still retains \d+ expired backup/)
  const restored = await openTiered(`${root}/restored`, tiering)
  t.after(() => restored.close())
  await assertWhole(restored, 1)
})

/** A backup holds the cold values, so a store can be restored after its cold tier is lost too. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { type TestContext, test } from 'node:test'
import { BackupRepository, backUp as backUpTo, Chain, Ownership, pruneBackups } from '@orbitkv/backup'
import { FolderObjects } from '@orbitkv/objects'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type OpenOptions, open, restore, type Store, tiersOf } from 'orbitkv'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'
import { coldEnv } from './stores.ts'

preferThisProcess()

const value = 'confidential '.repeat(100)

async function withStore<Result>(
  path: string,
  options: OpenOptions,
  use: (store: Store) => Promise<Result>,
): Promise<Result> {
  const store = await open(path, options)
  return use(store).finally(() => store.close())
}

async function setUp(t: TestContext, key?: string) {
  const folder = temporaryFolder(t).path
  const [data, cold, target] = ['data', 'cold', 'backups'].map((name) => `${folder}/${name}`)
  const options = { tiering: { coldTarget: cold } }
  const backUp = (kind: 'full' | 'incremental') =>
    withStore(data, options, (store) => store.backup(target, { kind, ...(key && { key }) }))
  await withStore(data, options, async (store) => {
    await store.put('a', value)
    await store.compact()
    await tiersOf(store).move('cold')
  })
  await backUp('full')
  const read = (path: string, how: OpenOptions) =>
    withStore(path, how, async (store) => String(Buffer.from((await store.getAsync('a'))!)))
  return { folder, data, cold, target, options, backUp, read, copies: () => fs.globSync(`${target}/*/cold/*.object`) }
}

test('a cold object is copied once and encrypted, and restores with or without a cold tier', async (t) => {
  const key = 'ab'.repeat(32)
  const { folder, cold, target, options, backUp, read, copies } = await setUp(t, key)
  const { ino } = fs.statSync(copies()[0])
  await backUp('full')
  assert.deepEqual(
    copies().map((copy) => [fs.statSync(copy).ino, fs.readFileSync(copy).includes('confidential')]),
    [[ino, false]],
  )
  fs.rmSync(cold, { recursive: true })
  await restore(target, `${folder}/restored`, { key })
  for (const how of [{}, { ...options, readOnly: true }, options, options])
    assert.equal(await read(`${folder}/restored`, how), value)
  assert.deepEqual(fs.globSync(`${folder}/restored/cold.restored/*/*.object`), [])
})

test('orbit restore gives a new cold tier the objects, and keeps none in the directory', {
  skip: noMinio,
}, async (t) => {
  const s3 = await startS3()
  t.after(() => s3.close())
  const { folder, cold, target } = await setUp(t)
  fs.rmSync(cold, { recursive: true })
  const options = { folder, env: { ...s3Env, ...coldEnv(s3.endpoint) } }
  await orbitOk(['restore', '--from', target, '--data', 'restored'], options)
  assert.equal(fs.existsSync(`${folder}/restored/cold.restored`), false)
  assert.equal((await orbitOk(['get', 'a', '--data', 'restored'], options)).stdout, value)
})

test('verify finds a damaged or lost copy, which the next backup replaces', async (t) => {
  const { target, backUp, copies } = await setUp(t)
  for (const spoil of [(path: string) => fs.truncateSync(path, 100), fs.rmSync]) {
    spoil(copies()[0])
    assert.match((await orbit(['backup', 'verify', '--to', target])).stderr, /cli\.backup_damaged/)
    await backUp('incremental')
    await orbitOk(['backup', 'verify', '--to', target])
  }
})

test('a backup replaces a copy that has lost its last byte, and counts the cold objects that it copies', async (t) => {
  const key = 'ab'.repeat(32)
  const { folder, data, cold, target, options, backUp, read, copies } = await setUp(t, key)
  const idle = await backUp('incremental')
  assert.ok(idle.bytesCopied < value.length && idle.bytesTotal > value.length)
  fs.truncateSync(copies()[0], fs.statSync(copies()[0]).size - 1)
  const steps: number[][] = []
  const { bytesCopied } = await withStore(data, options, (store) =>
    store.backup(target, { key, progress: (...step) => void steps.push(step) }),
  )
  fs.rmSync(cold, { recursive: true })
  await restore(target, `${folder}/restored`, { key })
  assert.equal(await read(`${folder}/restored`, {}), value)
  assert.ok(bytesCopied >= value.length)
  assert.deepEqual(steps.at(-1), [bytesCopied, bytesCopied])
})

function vaultAt(target: string): BackupRepository {
  const parts = { clock: realClock, randomUint32: realRandomUint32 }
  return new BackupRepository({ objects: new FolderObjects(target, { disk: realDisk(), ...parts }), ...parts })
}

test('an incremental backup with a cold tier makes at most two requests more than in release 0.10.0', async (t) => {
  // That release made three listings, read the manifest twice, and wrote a piece and a manifest.
  const requestsBefore = 7
  const { data, target, options } = await setUp(t)
  const vault = vaultAt(target)
  const ownership = new Ownership(vault, realClock)
  // A directory calls its own `head` for the sizes in a listing, which is no request, so another instance answers.
  const answering = vaultAt(target).objects
  const mocks = (['get', 'head', 'list', 'put', 'delete'] as const).map(
    (name) => t.mock.method(vault.objects, name, answering[name].bind(answering)).mock,
  )
  const { manifest } = await withStore(data, options, async (store) => {
    await store.put('b', value)
    const claim = (id: string) => ownership.claim(id)
    return backUpTo(store, { vault, disk: realDisk(), clock: realClock, kind: undefined, claim })
  })
  assert.deepEqual([manifest?.kind, manifest?.pieces.length], ['incremental', 1])
  const keys = mocks.flatMap(({ calls }) => calls.map((call) => String(call.arguments[0])))
  assert.ok(keys.length <= requestsBefore + 2, keys.join('\n'))
})

test('the check of a server notices a lost copy', async (t) => {
  const { target, backUp, copies } = await setUp(t)
  const vault = vaultAt(target)
  const chain = await Chain.read(vault, (await backUp('incremental')).storeId)
  assert.equal(await chain.findUnlisted(vault), undefined)
  fs.rmSync(copies()[0])
  assert.match((await chain.findUnlisted(vault)) ?? '', /\/cold\//)
})

for (const [lost, pattern] of Object.entries({ 'cold copy': 'cold/*', piece: 'data/*' })) {
  test(`pruning does not rely on a backup that was read back, and whose ${lost} was then cut short`, async (t) => {
    const { target, backUp } = await setUp(t)
    await backUp('full')
    const { storeId } = await backUp('full')
    const vault = vaultAt(target)
    const prune = (keepFrom: number) => pruneBackups({ vault, clock: realClock, storeId, keepMs: 0, keepFrom })
    const [, second, third] = await vault.manifests(storeId)
    assert.equal((await prune(second.finishedAt)).backupsRemoved, 1)
    fs.truncateSync(fs.globSync(`${target}/${storeId}/${pattern}`).sort().at(-1)!, 50)
    assert.equal((await prune(third.finishedAt)).backupsRemoved, 0)
  })
}

test('a backup fails while the tier catalog is damaged, and has the cold values after a repair', async (t) => {
  const { folder, data, cold, target, options, backUp, read } = await setUp(t)
  fs.truncateSync(`${data}/tiers`)
  const before = fs.globSync(`${target}/**`)
  for (const kind of ['full', 'incremental'] as const)
    await assert.rejects(backUp(kind), { code: 'backup.cold_unlisted' })
  assert.deepEqual(fs.globSync(`${target}/**`), before)
  await withStore(data, options, (store) => tiersOf(store).repair())
  await backUp('full')
  fs.rmSync(cold, { recursive: true })
  await restore(target, `${folder}/restored`)
  assert.equal(await read(`${folder}/restored`, {}), value)
})

test('without the tier catalog, a backup still knows the size of a copy, and replaces one that is cut short', async (t) => {
  const { folder, data, cold, target, backUp, read, copies } = await setUp(t)
  fs.rmSync(`${data}/tiers`)
  fs.truncateSync(copies()[0], 100)
  await backUp('full')
  fs.rmSync(cold, { recursive: true })
  await restore(target, `${folder}/restored`)
  assert.equal(await read(`${folder}/restored`, {}), value)
})

test('a backup that cannot read the cold tier fails', async (t) => {
  const { folder, data } = await setUp(t)
  await assert.rejects(
    withStore(data, {}, (store) => store.backup(`${folder}/other`)),
    { code: 'backup.cold_unread' },
  )
})

/**
 * Every object of a repository is bit-flipped, truncated, deleted or replaced by an earlier one of its kind. Each point then
 * restores exactly or fails with a coded error, `verify` agrees, and a new full backup restores.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day, MiB, OrbitError, Random } from '@orbitkv/base'
import { objectsErrors } from '@orbitkv/objects'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { backUp } from './backup.ts'
import { assertSameState, Fixture, type State, stateOf } from './fixture-suite.ts'
import type { Moment } from './plan.ts'
import { pruneBackups } from './prune.ts'
import { ReadResults } from './read-results.ts'
import { BackupRepository } from './repository.ts'
import { pickStore, restore } from './restore.ts'
import { verifyBackups } from './verify.ts'

const harms: Record<
  string,
  (bytes: Uint8Array, earlier: Uint8Array | undefined, random: Random) => Uint8Array | undefined
> = {
  flipped(bytes, _, random) {
    const at = random.below(bytes.length)
    return bytes.with(at, bytes[at] ^ (1 << random.below(8)))
  },
  truncated: (bytes) => bytes.subarray(0, bytes.length >> 1),
  deleted: () => undefined,
  replaced: (_, earlier) => earlier ?? new Uint8Array(0),
}

/** Two chains, with archives, a compaction and an incremental backup. */
async function makeWorld(key?: Uint8Array) {
  const fixture = new Fixture({ random: new Random(5), ...(key && { key }) })
  await fixture.open()
  const revisions: number[] = []
  for (const kind of ['full', 'archive', 'full', 'incremental', 'archive'] as const) {
    await fixture.writes(4)
    if (kind === 'full' && revisions.length > 0) await fixture.backUp('archive')
    if (kind === 'full') await fixture.store.compact()
    await fixture.writes(2)
    await fixture.backUp(kind)
    revisions.push(fixture.newest.revision)
  }
  const objects = new Map<string, Uint8Array>()
  for await (const name of fixture.vault.objects.list('')) objects.set(name, await fixture.vault.objects.get(name))
  return { fixture, revisions, objects, storeId: await pickStore(fixture.vault, undefined) }
}

function writeFile(disk: SimulatedDisk, path: string, bytes: Uint8Array) {
  disk.makeDirectory(path.slice(0, path.lastIndexOf('/')))
  const file = disk.open(path, 'create')
  file.write(bytes, 0, bytes.length, 0)
  file.close()
}

function readFile(disk: SimulatedDisk, path: string) {
  const file = disk.open(path, 'read')
  const bytes = new Uint8Array(file.size())
  file.read(bytes, 0, bytes.length, 0)
  file.close()
  return bytes
}

function restoreTo(fixture: Fixture, vault: BackupRepository, moment: Moment, disk = new SimulatedDisk()) {
  return restore({
    vault,
    disk,
    clock: fixture.clock,
    randomUint32: () => fixture.random.uint32(),
    path: '/restored',
    moment,
  })
}

/** Restores a point and checks its state. Returns false if the restore fails with a coded error. */
async function restores(
  fixture: Fixture,
  vault: BackupRepository,
  moment: Moment,
  wanted: State,
  disk = new SimulatedDisk(),
) {
  try {
    await restoreTo(fixture, vault, moment, disk)
  } catch (error) {
    assert.ok(error instanceof OrbitError, error as Error)
    return false
  }
  const store = await fixture.openAt('/restored', disk)
  assertSameState(stateOf(store), wanted, JSON.stringify(moment) ?? 'newest')
  await store.close()
  return true
}

for (const [form, key] of [
  ['a folder', undefined],
  ['a download of a bucket', undefined],
  ['an encrypted download', new Uint8Array(32).fill(7)],
] as const) {
  for (const [harm, apply] of Object.entries(harms)) {
    // With `ORBIT_FUZZ_SEEDS`, every kind of damage runs on every form of repository.
    if (!process.env.ORBIT_FUZZ_SEEDS && form !== 'a download of a bucket' && harm !== 'flipped') continue
    test(`${form}: each object ${harm}`, async () => {
      const { fixture, revisions, objects, storeId } = await makeWorld(key)
      const { targetDisk, disk, clock, random } = fixture
      const files = [...objects].map(([name, bytes]): [string, Uint8Array] =>
        form === 'a folder' ? [`${name}.object`, readFile(targetDisk, `/target/${name}.object`)] : [name, bytes],
      )
      const newestManifest = files.findLast(([name]) => name.includes('/manifests/'))?.[0]
      for (const [index, [victim, original]] of files.entries()) {
        const path = `/copy-${index}`
        const harmed = apply(original, files[index - 1]?.[1], random)
        if (harmed !== undefined && Buffer.compare(harmed, original) === 0) continue
        for (const [name, bytes] of files) {
          const body = name === victim ? harmed : bytes
          if (body !== undefined) writeFile(targetDisk, `${path}/${name}`, body)
        }
        const vault = fixture.repositoryAt(path)
        const { faults, lost } = await verifyBackups(vault, storeId)
        const listed = (await vault.history(storeId)).manifests
        const restored = new Map<number, boolean>()
        for (const revision of revisions)
          restored.set(revision, await restores(fixture, vault, { revision }, fixture.stateAt(revision)))
        for (const { sequence, end } of listed) {
          assert.ok(
            restored.get(end.revision) !== false || lost.includes(sequence),
            `${victim}: backup ${sequence} verifies`,
          )
        }
        assert.ok([...restored.values()].includes(true), `${victim} makes every point unrestorable`)
        if (lost.length > 0) assert.notDeepEqual(faults, [], victim)
        if (harm !== 'deleted' && !victim.startsWith('stores/')) assert.notDeepEqual(faults, [], victim)

        // Without its newest manifest, a repository is as it was before that backup.
        const isEarlierState = harm === 'deleted' && victim === newestManifest
        const newest = isEarlierState ? fixture.stateAt(listed.at(-1)!.end.revision) : fixture.newest.state
        assert.ok((await restores(fixture, vault, undefined, newest)) || faults.length > 0, victim)

        // An incremental backup notices missing objects and bad manifests, but does not read earlier pieces. Only a
        // full backup recovers from a corrupt piece.
        const kind = harm === 'deleted' || victim.includes('/manifests/') ? 'incremental' : 'full'
        await backUp(fixture.store, { vault, disk, clock, kind })
        assert.ok(
          await restores(fixture, vault, undefined, fixture.newest.state),
          `${victim} breaks the next ${kind} backup`,
        )
        await backUp(fixture.store, { vault, disk, clock, kind: 'full' })
        await pruneBackups({ vault, clock, storeId, keepMs: -day })
        assert.deepEqual((await verifyBackups(vault, storeId)).faults, [], `${victim} after pruning`)
      }
      await fixture.store.close()
    })
  }
}

test('a lost piece of the newest full backup loses nothing while the earlier chain reaches the same state', async () => {
  const { fixture, objects, storeId } = await makeWorld()
  const { vault } = fixture
  await vault.objects.delete([...objects.keys()].find((name) => /010000-\d+\.sorted/.test(name))!)
  assert.deepEqual((await verifyBackups(vault, storeId)).lost, [])
  assert.ok(await restores(fixture, vault, undefined, fixture.newest.state))
  await fixture.store.close()
})

test('a backup whose log does not continue its base fails verification, and is not restored', async () => {
  const fixture = new Fixture({ random: new Random(6) })
  await fixture.open()
  await fixture.writes(150)
  const hold = await fixture.store.holdFiles()
  const { vault, disk, clock } = fixture
  await backUp(
    { holdFiles: async () => ({ ...hold, files: hold.files.slice(1) }) },
    { vault, disk, clock, kind: 'full' },
  )
  assert.deepEqual((await verifyBackups(vault, hold.storeId)).lost, [1])
  await assert.rejects(restoreTo(fixture, vault, undefined), { code: 'backup.log_gap' })
  await fixture.store.close()
})

test('log positions are found wherever a piece boundary falls', async () => {
  const fixture = new Fixture({ random: new Random(7) })
  await fixture.open()
  await fixture.writes(3)
  const hold = await fixture.store.holdFiles()
  const [file] = hold.files
  const bytes = readFile(fixture.disk, file.path).subarray(0, file.bytes)
  for (let border = 8; border < bytes.length; border += 8) {
    const results = new ReadResults()
    const pieces = [
      [0, border],
      [border, bytes.length],
    ].map(([from, to]) => ({ ...file, from, to, crc32c: 0, sequence: 1 }))
    for (const piece of pieces) results.addBytes(piece, bytes.subarray(piece.from, piece.to))
    const [one, other] = pieces.map((piece) => results.spanOf(piece)!)
    assert.deepEqual([one.first ?? other.first, other.last ?? one.last], [1, hold.position], `border ${border}`)
    if (one.last !== undefined && other.first !== undefined) assert.equal(other.first, one.last + 1)
  }
  await hold.release()
  await fixture.store.close()
})

test('a restore waits while it is throttled, and a second run fetches only what is missing', async () => {
  const fixture = new Fixture({ random: new Random(8) })
  await fixture.open()
  await fixture.writes(300)
  const { pieces } = (await fixture.backUp('full')).manifest!
  const { objects } = fixture.vault
  const get = objects.get.bind(objects)
  let [fetched, refusalsLeft] = [0, 0]
  objects.get = async (key) => {
    if (fetched === pieces.length - 1 && refusalsLeft-- > 0) throw objectsErrors.overloaded({ key })
    fetched += Number(key.includes('/data/'))
    return get(key)
  }
  const disk = new SimulatedDisk({ capacityBytes: 64 * MiB })
  refusalsLeft = 1
  await assert.rejects(restoreTo(fixture, fixture.vault, undefined, disk), { code: 'objects.overloaded' })
  disk.flipBit(`/restored/log-00/${disk.list('/restored/log-00')[0]}`, 500, 1)
  assert.ok(await restores(fixture, fixture.vault, undefined, fixture.newest.state, disk))
  assert.equal(fetched, pieces.length + 1, 'the last piece, and the one that was damaged meanwhile')

  fetched = 0
  refusalsLeft = 30
  const patient = new BackupRepository({ objects, clock: fixture.clock, randomUint32: () => 1, isPatient: true })
  assert.ok(await restores(fixture, patient, undefined, fixture.newest.state))
  await fixture.store.close()
})

test('a member record that is damaged or lost is read from its copy', async () => {
  const { vault } = new Fixture({ random: new Random(9) })
  const member = { set: 'set', shard: 1, directory: 'shard-001', storeId: 'a'.repeat(32) }
  await vault.writeMember(member)
  const key = `sets/set-1-${member.storeId}`
  await vault.objects.put(
    key,
    Buffer.from(
      Buffer.from(await vault.objects.get(key))
        .toString()
        .replace('001', '003'),
    ),
  )
  const { members, unreadable } = await vault.memberRecords()
  assert.deepEqual([members, unreadable.map((one) => one.key)], [[{ format: 1, ...member }], [key]])
  await vault.objects.delete(key)
  assert.deepEqual(await vault.members(), members)
})

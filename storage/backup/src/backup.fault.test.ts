/**
 * Power cuts at every step of backup, prune and restore; full, damaged and incomplete targets; non-empty directories;
 * concurrent backups. Existing backups stay intact, each error identifies its cause, and a retry succeeds.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { day, hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { type CrashMode, eitherDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { backUp } from './backup.ts'
import { assertSameState, Fixture, PowerCut, type State, stateOf } from './fixture-suite.ts'
import type { Moment } from './plan.ts'
import { pruneBackups } from './prune.ts'
import { pickStore, type RestoreReport, restore } from './restore.ts'
import { verifyBackups } from './verify.ts'

const modes: readonly CrashMode[] = ['random', 'prefix', 'drop-all', 'keep-all']

function restoreTo(fixture: Fixture, path: string, moment?: Moment, disk = fixture.disk): Promise<RestoreReport> {
  const { vault, clock, random } = fixture
  return restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, moment })
}

async function assertRestores(
  fixture: Fixture,
  path: string,
  moment: Moment,
  wanted: State,
  disk = fixture.disk,
): Promise<void> {
  await restoreTo(fixture, path, moment, disk)
  const store = await fixture.openAt(path, disk)
  assertSameState(stateOf(store), wanted, JSON.stringify(moment) ?? 'latest')
  assert.deepEqual((await store.verify()).faults, [])
  await store.close()
}

/** A fixture with some backups, on disks whose power can be cut. */
async function makeWorld(random: Random): Promise<{ fixture: Fixture; cut: PowerCut; storeId: string }> {
  const cut = new PowerCut()
  const { schedule } = cut
  const disk = eitherDisk({ seed: random.uint32(), schedule })
  const targetDisk = eitherDisk({ seed: random.uint32(), schedule })
  const fixture = new Fixture({ random, disk, targetDisk })
  await fixture.open()
  await fixture.writes(20)
  await fixture.backUp('full')
  await fixture.writes(80)
  await fixture.backUp('archive')
  await fixture.writes(10)
  await fixture.backUp('incremental')
  return { fixture, cut, storeId: await pickStore(fixture.vault, undefined) }
}

test('a restore that is resumed after a failed sync survives a power cut', async () => {
  const { fixture } = await makeWorld(new Random(1))
  for (let nth = 1; ; nth++) {
    const disk = eitherDisk({ seed: nth })
    disk.fail({ operation: 'sync', nth, error: 'failed' })
    const first = await restoreTo(fixture, '/restored', undefined, disk).catch(() => undefined)
    if (first !== undefined) break
    await restoreTo(fixture, '/restored', undefined, disk)
    disk.crash({ mode: 'drop-all' })
    const store = await fixture.openAt('/restored', disk)
    assertSameState(stateOf(store), fixture.newest.state, `sync ${nth}`)
    await store.close()
  }
  await fixture.store.close()
})

for (const seed of seedsFor('backup crashes', { kept: [], fresh: 1 })) {
  test(`a power cut at any step of a backup keeps earlier backups, and the next one succeeds, seed ${seed}`, async () => {
    const random = new Random(seed)
    let ended = false
    for (let operations = 0; !ended; operations += random.between(1, 6)) {
      const { fixture, cut, storeId } = await makeWorld(random)
      const before = fixture.newest
      await fixture.writes(30)
      const kind = random.pick(['full', 'incremental', 'archive'] as const)
      ended = await cut.after(operations, () => fixture.backUp(kind))
      fixture.disk.crash({ mode: random.pick(modes) })
      fixture.targetDisk.crash({ mode: random.pick(modes) })
      assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
      await assertRestores(fixture, '/restored', { revision: before.revision }, before.state)
      await fixture.open()
      assertSameState(stateOf(fixture.store), fixture.newest.state, 'the store has lost nothing')
      await fixture.backUp(kind)
      await assertRestores(fixture, '/again', undefined, fixture.newest.state)
      await fixture.store.close()
    }
  })

  test(`a power cut at any step of pruning keeps every retained point, and the next run completes, seed ${seed}`, async () => {
    const random = new Random(seed)
    let ended = false
    for (let operations = 0; !ended; operations += random.between(1, 4)) {
      const { fixture, cut, storeId } = await makeWorld(random)
      const { vault, clock } = fixture
      clock.stepWall(day)
      await fixture.writes(30)
      await fixture.backUp('full')
      const keepFrom = fixture.newest
      clock.stepWall(day)
      await fixture.writes(30)
      await fixture.backUp('incremental')
      const prune = () => pruneBackups({ vault, clock, storeId, keepMs: day })
      ended = await cut.after(operations, prune)
      fixture.targetDisk.crash({ mode: random.pick(modes) })
      assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
      const kept = fixture.history.filter(({ revision }) => revision >= keepFrom.revision)
      const { revision, state } = random.pick(kept)
      await assertRestores(fixture, '/restored', { revision }, state)
      await prune()
      const left = await vault.manifests(storeId)
      assert.equal(left[0]?.kind, 'full')
      assert.equal(left.length, 2)
      const names = fixture.targetDisk.list(`/target/${storeId}/data`)
      const needed = new Set(left.flatMap(({ pieces }) => pieces.map((piece) => vault.pieceKey(storeId, piece))))
      assert.deepEqual(names.sort(), [...needed].map((key) => `${key.split('/').at(-1)}.object`).sort())
      await assertRestores(fixture, '/again', { revision }, state)
      await fixture.store.close()
    }
  })

  test(`a power cut at any step of a restore leaves no store, and the next run completes, seed ${seed}`, async () => {
    const random = new Random(seed)
    const { fixture } = await makeWorld(random)
    let ended = false
    for (let operations = 0; !ended; operations += random.between(1, 4)) {
      const cut = new PowerCut()
      const disk = eitherDisk({ seed: random.uint32(), schedule: cut.schedule })
      ended = await cut.after(operations, () => restoreTo(fixture, '/deep/restored', undefined, disk))
      disk.crash({ mode: random.pick(modes) })
      if (disk.exists('/deep/restored/orbit.json')) {
        // The cut hit the last step, so the store must be complete.
        const store = await fixture.openAt('/deep/restored', disk)
        assertSameState(stateOf(store), fixture.newest.state, 'a directory that opens as a store is complete')
        await store.close()
        continue
      }
      assert.ok(!ended, 'a completed restore creates a store')
      if (disk.exists('/deep/restored/restore.unfinished')) {
        await assert.rejects(fixture.openAt('/deep/restored', disk), (error) => hasCode(error, 'engine.not_a_store'))
      }
      await assertRestores(fixture, '/deep/restored', undefined, fixture.newest.state, disk)
    }
  })
}

test('verification reports each damaged or missing piece, and the file that it belongs to', async () => {
  const { fixture, storeId } = await makeWorld(new Random(11))
  const folder = `/target/${storeId}/data`
  const names = fixture.targetDisk.list(folder)
  assert.ok(names.length > 4)
  for (const [index, name] of names.entries()) {
    const path = `${folder}/${name}`
    const isMissing = index % 2 === 0
    if (isMissing) fixture.targetDisk.rename(path, `${path}.away`)
    else fixture.targetDisk.flipBit(path, 100, 3)
    const { faults } = await verifyBackups(fixture.vault, storeId)
    assert.equal(faults.length, 1, name)
    const object = name.replace('.object', '')
    assert.ok(faults[0]?.object.endsWith(object))
    const [, number, kind] = /-(\d+)\.(log|sorted)-/.exec(object) ?? []
    assert.equal(faults[0]?.file, `${number?.padStart(10, '0')}.${kind}`)
    assert.match(faults[0]?.problem ?? '', isMissing ? /there is no object/ : /is damaged at byte 0/)
    if (isMissing) fixture.targetDisk.rename(`${path}.away`, path)
    else fixture.targetDisk.flipBit(path, 100, 3)
  }
  assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
})

test('a restore fails on a damaged piece, and leaves no store', async () => {
  const { fixture, storeId } = await makeWorld(new Random(12))
  const folder = `/target/${storeId}/data`
  const [first = ''] = fixture.targetDisk.list(folder)
  fixture.targetDisk.flipBit(`${folder}/${first}`, 100, 3)
  await assert.rejects(restoreTo(fixture, '/restored'), (error: Error) => {
    return hasCode(error, 'objects.corrupt') && error.message.includes(first.replace('.object', ''))
  })
  await assert.rejects(fixture.openAt('/restored'), (error) => hasCode(error, 'engine.not_a_store'))
  fixture.targetDisk.flipBit(`${folder}/${first}`, 100, 3)
  await assertRestores(fixture, '/restored', undefined, fixture.newest.state)
})

test('a restore fails while a piece or its manifest is missing, and succeeds once it is back', async () => {
  const { fixture, storeId } = await makeWorld(new Random(18))
  const { targetDisk } = fixture
  for (const folder of ['data', 'manifests'].map((name) => `/target/${storeId}/${name}`)) {
    const [first = ''] = targetDisk.list(folder)
    targetDisk.rename(`${folder}/${first}`, `${folder}/${first}.away`)
    const code = folder.endsWith('data') ? 'objects.not_found' : 'backup.missing'
    await assert.rejects(restoreTo(fixture, '/restored'), (error: Error) => hasCode(error, code))
    await assert.rejects(fixture.openAt('/restored'))
    targetDisk.rename(`${folder}/${first}.away`, `${folder}/${first}`)
  }
  await assertRestores(fixture, '/restored', undefined, fixture.newest.state)
})

test('a truncated file of the store is reported', async () => {
  const { fixture } = await makeWorld(new Random(19))
  await fixture.writes(40)
  const hold = await fixture.store.holdFiles()
  const [file] = hold.files.filter(({ kind }) => kind === 'log').toReversed()
  const source = {
    holdFiles: async () => {
      return { ...hold, files: hold.files.map((one) => (one === file ? { ...one, bytes: 10 ** 6 } : one)) }
    },
  }
  const { vault, disk, clock } = fixture
  await assert.rejects(backUp(source, { vault, disk, clock, kind: 'archive' }), (error: Error) => {
    return hasCode(error, 'backup.source_short') && error.message.includes(file?.path ?? '?')
  })
  await fixture.store.close()
})

test('a damaged manifest is reported, and blocks pruning', async () => {
  const { fixture, storeId } = await makeWorld(new Random(13))
  const folder = `/target/${storeId}/manifests`
  const names = fixture.targetDisk.list(folder)
  fixture.targetDisk.flipBit(`${folder}/${names[0]}`, 50, 1)
  const { faults } = await verifyBackups(fixture.vault, storeId)
  assert.ok(faults.some(({ object }) => object.endsWith('000000000001')))
  fixture.clock.stepWall(90 * day)
  const { vault, clock } = fixture
  await assert.rejects(pruneBackups({ vault, clock, storeId, keepMs: day }), (error) =>
    hasCode(error, 'objects.corrupt'),
  )
})

test('pruning keeps the chain before a full backup that lacks a piece', async () => {
  const { fixture, storeId } = await makeWorld(new Random(13))
  const { vault, clock } = fixture
  await fixture.backUp('incremental')
  const { revision, state } = fixture.newest
  await fixture.writes(30)
  await fixture.backUp('full')
  const { pieces } = (await vault.manifests(storeId)).at(-1)!
  await vault.objects.delete(vault.pieceKey(storeId, pieces[0]))
  clock.stepWall(90 * day)
  await pruneBackups({ vault, clock, storeId, keepMs: day })
  await assertRestores(fixture, '/restored', { revision }, state)
})

test('a malformed, misplaced or newer manifest is reported', async () => {
  const { fixture, storeId } = await makeWorld(new Random(21))
  const { vault } = fixture
  const [key = ''] = await vault.manifestKeys(storeId)
  const good = JSON.parse(Buffer.from(await vault.objects.get(key)).toString()) as Record<string, unknown>
  const piece = (good.pieces as object[])[0]
  const cases: readonly (readonly [unknown, string])[] = [
    ['{', 'backup.damaged'],
    [null, 'backup.damaged'],
    [{}, 'backup.damaged'],
    [{ ...good, format: 2 }, 'backup.newer_format'],
    [{ ...good, sequence: 2 }, 'backup.damaged'],
    [{ ...good, pieces: [{ ...piece, number: '../../etc/passwd' }] }, 'backup.damaged'],
    [{ ...good, files: [{ kind: '../x', number: 1, seed: 1, bytes: 1 }] }, 'backup.damaged'],
  ]
  for (const [value, code] of cases) {
    await vault.objects.put(key, Buffer.from(typeof value === 'string' ? value : JSON.stringify(value)))
    await assert.rejects(
      restoreTo(fixture, '/restored'),
      (error: Error) => hasCode(error, code) && error.message.includes(key),
    )
    assert.ok(!fixture.disk.exists('/restored'))
  }
})

test('a full target fails the backup, without affecting older backups or the store', async () => {
  const random = new Random(14)
  const targetDisk = simulatedServerDisk({ capacityBytes: 100 * KiB })
  const fixture = new Fixture({ random, targetDisk })
  await fixture.open()
  await fixture.writes(20)
  await fixture.backUp('full')
  const { revision, state } = fixture.newest
  await fixture.writes(400)
  await assert.rejects(fixture.backUp('incremental'), (error) => hasCode(error, 'disk.full'))
  await fixture.writes(5)
  const storeId = await pickStore(fixture.vault, undefined)
  assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
  await assertRestores(fixture, '/restored', { revision }, state)
})

test('a restore refuses a non-empty directory', async () => {
  const { fixture } = await makeWorld(new Random(15))
  await assert.rejects(restoreTo(fixture, '/store'), (error: Error) => {
    return hasCode(error, 'backup.not_empty') && error.message.includes('a store')
  })
  fixture.disk.makeDirectory('/other')
  fixture.disk.open('/other/notes', 'create').close()
  await assert.rejects(restoreTo(fixture, '/other'), (error: Error) => {
    return hasCode(error, 'backup.not_empty') && error.message.includes('notes')
  })
  assert.deepEqual(fixture.disk.list('/other'), ['notes'])
})

test('too little space, no backup, an unknown store and several stores each have their own error', async () => {
  const { fixture, storeId } = await makeWorld(new Random(16))
  const small = simulatedServerDisk({ capacityBytes: 20 * KiB })
  await assert.rejects(restoreTo(fixture, '/restored', undefined, small), (error) => hasCode(error, 'backup.no_room'))
  const { vault } = fixture
  await assert.rejects(pickStore(fixture.repositoryAt('/nothing'), undefined), (error) => hasCode(error, 'backup.none'))
  await assert.rejects(pickStore(vault, 'x'), (error: Error) => {
    return hasCode(error, 'backup.no_such_store') && error.message.includes(storeId)
  })
  await restoreTo(fixture, '/restored')
  const other = await fixture.openAt('/restored')
  const { disk, clock } = fixture
  await backUp(other, { vault, disk, clock, kind: 'incremental' })
  await other.close()
  await assert.rejects(restoreTo(fixture, '/more'), (error: Error) => {
    return hasCode(error, 'backup.which_store') && error.message.includes(storeId)
  })
})

test('a wrong, missing or unneeded key each has its own error, and no plaintext is stored', async () => {
  const key = new Uint8Array(32).fill(1)
  const fixture = new Fixture({ random: new Random(17), key })
  await fixture.open()
  await fixture.store.put('secret-key', 'secret-value'.repeat(10))
  await fixture.backUp('full')
  const storeId = await pickStore(fixture.vault, undefined)
  const other = fixture.repositoryAt('/target', new Uint8Array(32).fill(2))
  await assert.rejects(other.manifests(storeId), (error) => hasCode(error, 'backup.wrong_key'))
  const { FolderObjects } = await import('@orbitkv/objects')
  const { BackupRepository } = await import('./repository.ts')
  const parts = { clock: fixture.clock, randomUint32: () => fixture.random.uint32() }
  const objects = new FolderObjects('/target', { disk: fixture.targetDisk, ...parts })
  await assert.rejects(new BackupRepository({ objects, ...parts }).manifests(storeId), (error) =>
    hasCode(error, 'backup.needs_key'),
  )
  let bytes = 0
  for await (const name of objects.list(`${storeId}/`)) {
    const body = Buffer.from(await objects.get(name))
    bytes += body.length
    assert.ok(!body.includes('secret') && !body.includes('storeId'), name)
  }
  assert.ok(bytes > 200)
  const plain = await makeWorld(new Random(18))
  const keyed = plain.fixture.repositoryAt('/target', key)
  await assert.rejects(keyed.manifests(plain.storeId), (error) => hasCode(error, 'backup.not_encrypted'))
})

test('of two backups that finish concurrently, one is refused', async () => {
  const { fixture, storeId } = await makeWorld(new Random(19))
  await fixture.writes(5)
  const ended = await Promise.allSettled([fixture.backUp('incremental'), fixture.backUp('incremental')])
  const [refused] = ended.filter(({ status }) => status === 'rejected') as PromiseRejectedResult[]
  assert.ok(hasCode(refused?.reason, 'backup.conflict'), String(refused?.reason))
  assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
  await assertRestores(fixture, '/restored', undefined, fixture.newest.state)
})

test('the next backup reuses the pieces of a stopped one', async () => {
  const { fixture } = await makeWorld(new Random(20))
  await fixture.writes(200)
  const stop = new AbortController()
  const { vault, disk, clock } = fixture
  const stopped = backUp(fixture.store, {
    vault,
    disk,
    clock,
    kind: 'incremental',
    signal: stop.signal,
    progress: (done, total) => {
      if (done > total / 2) stop.abort()
    },
  })
  await assert.rejects(stopped, (error) => hasCode(error, 'backup.stopped'))
  fixture.targetDisk.counts.writtenBytes = 0
  const { manifest } = await fixture.backUp('incremental')
  assert.ok(fixture.targetDisk.counts.writtenBytes < 0.7 * (manifest?.bytesCopied ?? 0))
  await assertRestores(fixture, '/restored', undefined, fixture.newest.state)
})

for (const seed of seedsFor('backup of a damaged store', { kept: [], fresh: 3 })) {
  test(`a flipped bit in a file of the store is not backed up as valid, seed ${seed}`, async () => {
    const random = new Random(seed)
    for (const kind of ['full', 'incremental', 'archive'] as const) {
      const fixture = new Fixture({ random })
      await fixture.open()
      await fixture.writes(60)
      await fixture.store.compactTo(fixture.newest.revision)
      await fixture.store.compact()
      await fixture.writes(20)
      await fixture.backUp('full')
      const kept = fixture.newest
      await fixture.writes(60)
      const storeId = await pickStore(fixture.vault, undefined)
      const [before] = await fixture.vault.manifests(storeId)
      const hold = await fixture.store.holdFiles()
      await hold.release()
      // Find the ranges that this backup will copy: everything if it is full, otherwise what the first backup lacks.
      const files = hold.files
        .map((file) => {
          const known = before?.files.find((one) => one.kind === file.kind && one.number === file.number)
          return { ...file, from: kind === 'full' ? 0 : (known?.bytes ?? 0) }
        })
        .filter(({ from, bytes }) => from < bytes)
      const { path, from, bytes } = random.pick(files)
      // Flip a bit in a record's key, value or header, not in the padding after it.
      fixture.disk.flipBit(
        path,
        from === 0 ? random.pick([20, 64, 72]) : random.between(from, bytes - 1),
        random.below(8),
      )
      await assert.rejects(fixture.backUp(kind), (error: Error) => {
        assert.ok(hasCode(error, 'backup.source_damaged'), error.message)
        assert.ok(error.message.includes(path), error.message)
        return true
      })
      // A full backup may first have archived the log, which was not damaged.
      const others = (await fixture.vault.manifests(storeId)).slice(1)
      assert.ok(others.length === 0 || (kind === 'full' && others.every((one) => one.kind === 'archive')))
      assert.deepEqual((await verifyBackups(fixture.vault, storeId)).faults, [])
      await assertRestores(fixture, '/restored', { revision: kept.revision }, kept.state, fixture.targetDisk)
      await Promise.allSettled([fixture.store.close()])
    }
  })
}

test('a restore fetches nothing more once a piece has failed', async () => {
  const fixture = new Fixture({ random: new Random(4) })
  await fixture.open()
  await fixture.writes(300)
  await fixture.backUp('full')
  const storeId = await pickStore(fixture.vault, undefined)
  const names = fixture.targetDisk.list(`/target/${storeId}/data`)
  assert.ok(names.length > 6)
  let fetched = 0
  const { vault, disk, clock, random } = fixture
  const read = vault.readPiece.bind(vault)
  vault.readPiece = async (...given) => {
    fetched++
    if (fetched === 1) throw new Error('no answer')
    return read(...given)
  }
  const restoring = restore({ vault, disk, clock, randomUint32: () => random.uint32(), path: '/restored' })
  await assert.rejects(restoring, /no answer/)
  assert.ok(fetched <= 3, `only the requests in flight complete, not ${fetched}`)
  await fixture.store.close()
})

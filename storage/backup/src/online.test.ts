/** Backups during writes and compaction: pinned files stay until they are released, and each range is copied once. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCode, Random } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { backUp } from './backup.ts'
import { Cipher, parseKey } from './cipher.ts'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { pruneBackups } from './prune.ts'
import { restore } from './restore.ts'
import { verifyBackups } from './verify.ts'

test('files replaced by compaction stay until they are released', async () => {
  const fixture = new Fixture({ random: new Random(1), historyMs: 0 })
  await fixture.open()
  await fixture.writes(150)
  const one = await fixture.store.holdFiles()
  const other = await fixture.store.holdFiles()
  await fixture.store.compact()
  const paths = one.files.map(({ path }) => path)
  assert.ok(paths.length > 2)
  assert.ok(paths.every((path) => fixture.disk.exists(path)))
  await one.release()
  await one.release()
  assert.ok(
    paths.every((path) => fixture.disk.exists(path)),
    'the other hold still pins them',
  )
  await other.release()
  assert.ok(!paths.some((path) => fixture.disk.exists(path)))
  await fixture.store.close()
})

test('a slow backup pins only the files that it has yet to copy', async () => {
  const fixture = new Fixture({ random: new Random(1), historyMs: 0 })
  await fixture.open()
  // Long enough for compaction to finish while the backup is still copying.
  await fixture.writes(300)
  const { vault, disk, clock, store } = fixture
  const garbage = (): number => Number(store.stats().details.heldGarbageBytes)
  const held = await store.holdFiles()
  const inAll = held.files.reduce((sum, { bytes }) => sum + bytes, 0)
  await held.release()
  const seen: number[] = []
  let compacting: Promise<unknown> | undefined
  await backUp(store, {
    vault,
    disk,
    clock,
    kind: 'full',
    bytesPerSecond: 1,
    progress: () => {
      compacting ??= store.compact()
      seen.push(garbage())
    },
  })
  await compacting
  assert.ok(Math.max(...seen) > 0 && Math.max(...seen) < inAll, `${Math.max(...seen)} of ${inAll}`)
  assert.ok((seen.at(-1) as number) < Math.max(...seen) / 2, `${seen}`)
  assert.equal(garbage(), 0)
  await store.close()
})

test('files that were pinned when the process ended are removed at the next open', async () => {
  const fixture = new Fixture({ random: new Random(2), historyMs: 0 })
  await fixture.open()
  await fixture.writes(150)
  const held = await fixture.store.holdFiles()
  await fixture.store.compact()
  await fixture.store.close()
  await fixture.open()
  assert.ok(!held.files.some(({ path }) => fixture.disk.exists(path)))
  assertSameState(stateOf(fixture.store), fixture.newest.state, 'nothing is lost')
  await fixture.store.close()
})

test('a backup holds every write acknowledged before it started, despite concurrent writes and compaction', async () => {
  const fixture = new Fixture({ random: new Random(3), historyMs: 0 })
  await fixture.open()
  await fixture.writes(200)
  const before = fixture.newest
  const { vault, disk, clock, random } = fixture
  let busy: Promise<unknown> = Promise.resolve()
  const { manifest } = await backUp(fixture.store, {
    vault,
    disk,
    clock,
    kind: 'full',
    progress: () => {
      busy = busy.then(async () => {
        await fixture.writes(20)
        await fixture.store.compact()
      })
    },
  })
  await busy
  assert.ok(fixture.newest.revision > before.revision)
  assert.equal(manifest?.end.revision, before.revision)
  await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path: '/restored' })
  const store = await fixture.openAt('/restored')
  assertSameState(stateOf(store), before.state, 'as it was')
  await store.close()
  await fixture.store.close()
})

test('an incremental backup reads and writes new ranges only', async () => {
  const fixture = new Fixture({ random: new Random(4) })
  await fixture.open()
  await fixture.writes(400)
  await fixture.store.compact()
  await fixture.writes(100)
  const full = await fixture.backUp('full')
  await fixture.writes(10)
  fixture.disk.counts.readBytes = 0
  fixture.targetDisk.counts.writtenBytes = 0
  const { manifest } = await fixture.backUp('incremental')
  const copied = manifest?.bytesCopied ?? 0
  assert.ok(copied > 0 && copied < 0.2 * (full.manifest?.bytesCopied ?? 0))
  assert.ok(fixture.disk.counts.readBytes < copied + 20_000, `${fixture.disk.counts.readBytes} read for ${copied}`)
  assert.equal((await fixture.backUp('archive')).manifest, undefined, 'nothing new, nothing written')
  await fixture.store.close()
})

test('the backup of a store that was rolled back to before its last backup is refused', async () => {
  const fixture = new Fixture({ random: new Random(5) })
  await fixture.open()
  await fixture.writes(30)
  await fixture.store.close()
  const { disk, vault, clock } = fixture
  copyFolder(fixture, '/store', '/copy')
  await fixture.open()
  await fixture.writes(10)
  await fixture.backUp('full')
  const other = await fixture.openAt('/copy')
  await assert.rejects(backUp(other, { vault, disk, clock, kind: 'incremental' }), { code: 'backup.behind' })
  for (let i = 0; i < 40; i++) await other.put(`other-${i}`, 'x'.repeat(100))
  await assert.rejects(backUp(other, { vault, disk, clock, kind: 'full' }), { code: 'backup.behind' })
  assert.equal((await fixture.backUp('incremental')).manifest?.kind, 'incremental')
  await other.close()
  await fixture.store.close()
})

test('keys are 32 bytes, in hexadecimal or base64', () => {
  const key = new Random(6).bytes(32)
  assert.deepEqual(parseKey(`${Buffer.from(key).toString('hex')}\n`), Buffer.from(key))
  assert.deepEqual(parseKey(Buffer.from(key).toString('base64')), Buffer.from(key))
  for (const bad of ['', 'abc', 'zz'.repeat(32), 'ab'.repeat(31)]) {
    assert.throws(
      () => parseKey(bad),
      (error) => hasCode(error, 'backup.bad_key'),
    )
  }
})

test('decryption fails under another object name, or with any bit changed', async () => {
  const random = new Random(7)
  const clock = new SimulatedClock()
  const cipher = new Cipher(random.bytes(32), () => random.uint32())
  const plain = random.bytes(50)
  const stored = await cipher.encrypt('name', plain, clock)
  assert.deepEqual(new Uint8Array(await cipher.decrypt('name', 'there', stored, clock)), plain)
  await assert.rejects(cipher.decrypt('other', 'there', stored, clock), (error) => hasCode(error, 'backup.wrong_key'))
  for (let bit = 8 * 8; bit < 8 * stored.length; bit += 5) {
    const changed = stored.slice()
    changed[bit >> 3] = changed[bit >> 3] ^ (1 << (bit & 7))
    await assert.rejects(cipher.decrypt('name', 'there', changed, clock), (error) => hasCode(error, 'backup.wrong_key'))
  }
})

function copyFolder(fixture: Fixture, from: string, to: string): void {
  const { disk } = fixture
  disk.makeDirectory(to)
  for (const name of disk.list(from)) {
    try {
      disk.list(`${from}/${name}`)
    } catch {
      const source = disk.open(`${from}/${name}`, 'read')
      const target = disk.open(`${to}/${name}`, 'create')
      const bytes = new Uint8Array(source.size())
      source.read(bytes, 0, bytes.length, 0)
      target.write(bytes, 0, bytes.length, 0)
      source.close()
      target.close()
      continue
    }
    copyFolder(fixture, `${from}/${name}`, `${to}/${name}`)
  }
}

test('only an archive exceeds the rate limit to meet its deadline', async () => {
  for (const { kind, archiveMsMax, mostMs } of [
    { kind: 'archive', archiveMsMax: 1000, mostMs: 1000 },
    { kind: 'archive', archiveMsMax: undefined, mostMs: Number.POSITIVE_INFINITY },
    { kind: 'incremental', archiveMsMax: 1000, mostMs: Number.POSITIVE_INFINITY },
  ] as const) {
    const fixture = new Fixture({ random: new Random(9) })
    await fixture.open()
    await fixture.backUp('full')
    await fixture.writes(300)
    const { vault, disk, clock } = fixture
    let longestMs = 0
    clock.sleep = (ms) => {
      longestMs = Math.max(longestMs, ms)
      return clock.turn()
    }
    const limits = { bytesPerSecond: 1, ...(archiveMsMax === undefined ? {} : { archiveMsMax }) }
    const { manifest } = await backUp(fixture.store, { vault, disk, clock, kind, ...limits })
    assert.equal(manifest?.kind, kind)
    assert.ok(longestMs <= mostMs, `${kind} waits ${longestMs} ms`)
    // At one byte per second, a backup without a deadline takes hours.
    if (mostMs === Number.POSITIVE_INFINITY) assert.ok(longestMs > 3_600_000)
    else assert.ok(longestMs > 100, 'but it is still rate-limited')
    await fixture.store.close()
  }
})

for (const read of ['readManifest', 'readPiece'] as const) {
  test(`a backup that is pruned just before verification's ${read} is not reported as damaged`, async (t) => {
    const fixture = new Fixture({ random: new Random(1), historyMs: 0 })
    await fixture.open()
    const { vault, clock } = fixture
    for (const kind of ['full', 'incremental', 'full'] as const) {
      await fixture.writes(30)
      await fixture.store.compact()
      await fixture.backUp(kind)
    }
    const [storeId] = await vault.stores()
    const server = fixture.repositoryAt('/target')
    const original = vault[read].bind(vault) as (...args: unknown[]) => Promise<never>
    let pruning: Promise<unknown> | undefined
    t.mock.method(vault, read, async (...args: unknown[]) => {
      pruning ??= pruneBackups({ vault: server, clock, storeId, keepMs: 0 })
      await pruning
      return original(...args)
    })
    const { faults, lost, backupsChecked } = await verifyBackups(vault, storeId)
    assert.deepEqual({ faults, lost, backupsChecked }, { faults: [], lost: [], backupsChecked: 1 })
    await fixture.store.close()
  })
}

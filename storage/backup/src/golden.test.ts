/**
 * The golden backups in fixtures/backup-v1: a full, an incremental and an archive backup, plain and encrypted. They must
 * verify, and restore every point. `ORBIT_WRITE_GOLDEN=1` writes them, once per format version, and
 * `ORBIT_WRITE_GOLDEN=parts` writes fixtures/backup-log-v1, `ORBIT_WRITE_GOLDEN=diverged` the backups of an old copy, and
 * `ORBIT_WRITE_GOLDEN=lag` those of a newer one. `ORBIT_WRITE_GOLDEN=owner` writes fixtures/backup-owner-v1, and `alive` a sign of life.
 */

import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { openLogEngine } from '@orbitkv/engine-log'
import type { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { writePart } from './log-parts.ts'
import { Ownership } from './owner.ts'
import { pickStore, restore } from './restore.ts'
import { assertOwnerStopped, SignOfLife } from './signs-of-life.ts'
import { verifyBackups } from './verify.ts'

const goldenDirectory = new URL('../../../fixtures/backup-v1/', import.meta.url)
const states = new URL('states.json', goldenDirectory)
const keyHex = '0f'.repeat(32)
const key = Buffer.from(keyHex, 'hex')

interface Golden {
  readonly key: string
  /** For each kind of target, the state after each revision. */
  readonly states: Readonly<Record<string, readonly { revision: number; state: Record<string, string> }[]>>
}

if (process.env.ORBIT_WRITE_GOLDEN === '1') await write()

for (const [name, options] of [
  ['plain', {}],
  ['encrypted', { key }],
] as const) {
  test(`${name} backups of format 1 restore every state that they cover`, async () => {
    const fixture = new Fixture({ random: new Random(1), ...options })
    load(fixture.targetDisk, new URL(`${name}/`, goldenDirectory), '/target')
    const { vault, disk, clock, random } = fixture
    const storeId = await pickStore(vault, undefined)
    assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
    const golden = JSON.parse(readFileSync(states, 'utf8')) as Golden
    for (const { revision, state } of golden.states[name] ?? assert.fail(name)) {
      const path = `/restored-${revision}`
      await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, moment: { revision } })
      const store = await fixture.openAt(path)
      assertSameState(stateOf(store), new Map(Object.entries(state)), `revision ${revision}`)
      await store.close()
    }
  })
}

/** A full backup, and three log parts. The first overlaps the backup, and the second overlaps the first. */
const partsDirectory = new URL('../backup-log-v1/', goldenDirectory)
if (process.env.ORBIT_WRITE_GOLDEN === 'parts') await writeParts()

test('log parts of version 1 restore every state, and none that is damaged or lost goes unnoticed', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  load(fixture.targetDisk, new URL('plain/', partsDirectory), '/target')
  const { vault, disk, clock, random } = fixture
  const options = { vault, disk, clock, randomUint32: () => random.uint32() }
  const storeId = await pickStore(vault, undefined)
  assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
  for (const { revision, state } of JSON.parse(readFileSync(new URL('states.json', partsDirectory), 'utf8'))) {
    await restore({ ...options, path: `/restored-${revision}`, moment: { revision } })
    const store = await fixture.openAt(`/restored-${revision}`)
    assertSameState(stateOf(store), new Map(state), `revision ${revision}`)
    await store.close()
  }

  const [, { key: middle }] = (await vault.parts(storeId)).sort((a, b) => a.after - b.after)
  const whole = Uint8Array.from(await vault.objects.get(middle))
  const flipped = [4, 8, 20, whole.length >> 1].map((at) => whole.with(at, whole[at] ^ 1))
  const cut = [0, 7, 9, whole.length - 8].map((length) => whole.subarray(0, length))
  for (const bytes of [...flipped, ...cut, Buffer.concat([whole, whole])]) {
    await vault.objects.put(middle, bytes)
    assert.equal((await verifyBackups(vault, storeId)).faults[0].object, middle)
    await assert.rejects(restore({ ...options, path: '/newest' }), { code: 'backup.damaged' })
  }
  await vault.objects.delete(middle)
  await assert.rejects(restore({ ...options, path: '/newest' }), { code: 'backup.log_gap' })
})

const divergedDirectory = new URL('../backup-v1-diverged/', goldenDirectory)
if (process.env.ORBIT_WRITE_GOLDEN === 'diverged') await writeDiverged()

test('the backups of a store and of its old copy restore the state that was live at each time', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  load(fixture.targetDisk, new URL('plain/', divergedDirectory), '/target')
  const { vault, disk, clock, random } = fixture
  const storeId = await pickStore(vault, undefined)
  assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
  const [, { divergence, end }] = await vault.manifests(storeId)
  assert.deepEqual([Object.keys(divergence ?? {}), typeof end.batchOffset], [['time', 'sharedUntil'], 'number'])
  for (const { time, state } of JSON.parse(readFileSync(new URL('states.json', divergedDirectory), 'utf8'))) {
    const path = `/restored-${time}`
    await restore({ vault, disk, clock, randomUint32: () => random.uint32(), path, moment: { time } })
    const store = await fixture.openAt(path)
    assertSameState(stateOf(store), new Map(state), `at ${time}`)
    await store.close()
  }
})

const lagDirectory = new URL('../backup-v1-lag/', goldenDirectory)
if (process.env.ORBIT_WRITE_GOLDEN === 'lag') await writeLag()

test('the backups of an old copy and of a newer one restore their own revisions at their listed times', async () => {
  const fixture = new Fixture({ random: new Random(1) })
  load(fixture.targetDisk, new URL('plain/', lagDirectory), '/target')
  const { vault, disk, clock, random } = fixture
  const revisions: number[] = []
  for (const { finishedAt: time } of await vault.manifests(await pickStore(vault, undefined))) {
    const options = { vault, disk, clock, randomUint32: () => random.uint32() }
    revisions.push((await restore({ ...options, path: `/restored-${time}`, moment: { time } })).revision)
  }
  assert.deepEqual(revisions, [3, 6])
})

const chainsDirectory = new URL('../backup-v1-chains/', goldenDirectory)
if (process.env.ORBIT_WRITE_GOLDEN === 'chains') await writeChains()

test('the full backups of one history name its first chain', async () => {
  const { vault, targetDisk } = new Fixture({ random: new Random(1) })
  load(targetDisk, new URL('plain/', chainsDirectory), '/target')
  const storeId = await pickStore(vault, undefined)
  assert.deepEqual((await verifyBackups(vault, storeId)).faults, [])
  const firstChains = (await vault.manifests(storeId)).map(({ firstChain }) => firstChain)
  assert.deepEqual(firstChains, [undefined, 1, 1])
})

async function writeChains(): Promise<void> {
  const fixture = new Fixture({ random: new Random(2) })
  await fixture.open()
  await fixture.write()
  for (let count = 0; count < 3; count++) await fixture.backUp('full')
  await fixture.store.close()
  save(fixture.targetDisk, '/target', new URL('plain/', chainsDirectory))
}

const writersDirectory = new URL('../backup-v1-writers/', goldenDirectory)

test('each backup of two writers, as release 0.10.0 made them, restores at its listed time', async () => {
  const { vault, targetDisk, disk, clock, random } = new Fixture({ random: new Random(1) })
  load(targetDisk, new URL('plain/', writersDirectory), '/target')
  const manifests = await vault.manifests(await pickStore(vault, undefined))
  const found: unknown[] = []
  for (const { parent, chainNumber, orderedFrom, finishedAt: time } of manifests) {
    const options = { vault, disk, clock, randomUint32: () => random.uint32() }
    const { revision } = await restore({ ...options, path: `/restored-${time}`, moment: { time } })
    found.push([parent, chainNumber, orderedFrom, revision])
  }
  assert.deepEqual(found, [
    [undefined, 1, undefined, 3],
    [undefined, 2, undefined, 1],
    [1, 3, 20_000, 4],
  ])
})

const ownerDirectory = new URL('../backup-owner-v1/', goldenDirectory)

test('the records of two owners name the second, its key, its policy and its predecessor', async () => {
  const { vault, targetDisk, clock } = new Fixture({ random: new Random(1), key })
  const [first, second] = ['a'.repeat(32), 'b'.repeat(32)]
  const ownership = new Ownership(vault, clock)
  const policy = { keep: 2_592_000_000, fullEvery: 86_400_000 }
  const time = clock.now()
  if (process.env.ORBIT_WRITE_GOLDEN === 'owner') {
    await ownership.claim(first, policy)
    await ownership.transfer(second, first)
    save(targetDisk, '/target', ownerDirectory)
  } else load(targetDisk, ownerDirectory, '/target')
  const record = { format: 1, number: 2, owner: second, key: 'f6f9ee2c', predecessors: [first], time, ...policy }
  assert.deepEqual(await ownership.read(), record)
})

test('a sign of life keeps the target from another place for its lifetime', async () => {
  const { vault, targetDisk, clock } = new Fixture({ random: new Random(1), key })
  const directory = new URL('../backup-alive-v1/', goldenDirectory)
  if (process.env.ORBIT_WRITE_GOLDEN === 'alive') {
    const writer = { disk: targetDisk, directory: '/data', place: 'boot-1-2', intervalMs: 60_000 }
    await new SignOfLife(vault, clock, writer).renew('a'.repeat(32))
    save(targetDisk, '/target', directory)
  } else load(targetDisk, directory, '/target')
  await assertOwnerStopped(vault, clock, 'boot-1-2')
  clock.advance(124_999)
  await assert.rejects(assertOwnerStopped(vault, clock), { code: 'backup.owner_alive' })
  clock.advance(1)
  await assertOwnerStopped(vault, clock)
})

async function writeLag(): Promise<void> {
  const [old, newer] = [2, 2].map((seed) => new Fixture({ random: new Random(seed) }))
  Object.assign(newer, { vault: old.vault })
  for (const [fixture, writes] of [
    [old, 3],
    [newer, 6],
  ] as const) {
    await fixture.open()
    await fixture.writes(writes)
    fixture.clock.advance(writes * 60_000)
    await fixture.backUp('incremental')
    await fixture.store.close()
  }
  save(old.targetDisk, '/target', new URL('plain/', lagDirectory))
}

/** Two fixtures with the same seed make the same store, so one that has written less is an old copy of the other. */
async function writeDiverged(): Promise<void> {
  const [original, copy] = [2, 2].map((seed) => new Fixture({ random: new Random(seed) }))
  Object.assign(copy, { vault: original.vault })
  await original.open()
  await original.writes(6)
  await original.backUp('full')
  await copy.open()
  await copy.writes(3)
  copy.clock.advance(60_000)
  await copy.writes(2)
  await copy.backUp('incremental', { isReplica: true })
  await Promise.all([original.store.close(), copy.store.close()])
  save(original.targetDisk, '/target', new URL('plain/', divergedDirectory))
  const live = [...original.history.slice(1), ...copy.history.slice(-2)]
  const lastAtEachTime = live.filter(({ time }, index) => time !== live[index + 1]?.time)
  const golden = lastAtEachTime.map(({ time, state }) => ({ time, state: [...state] }))
  writeFileSync(new URL('states.json', divergedDirectory), `${JSON.stringify(golden)}\n`)
}

async function writeParts(): Promise<void> {
  const fixture = new Fixture({ random: new Random(2) })
  await fixture.open()
  await fixture.writes(2)
  const { storeId } = (await fixture.backUp('full')).chain
  await fixture.writes(5)
  await fixture.store.close()
  const engine = await openLogEngine('/store', { disk: fixture.disk, clock: fixture.clock, replica: true })
  for (const [after, last] of [
    [1, 4],
    [3, 6],
    [6, 7],
  ]) {
    const { bytes } = engine.replication!.read(after, 2 ** 20)!
    const part = { history: 0, after, last, isFork: false }
    assert.equal((await writePart(fixture.vault, storeId, part, bytes, new AbortController().signal)).position, last)
  }
  await engine.close()
  save(fixture.targetDisk, '/target', new URL('plain/', partsDirectory))
  const golden = fixture.history.map(({ revision, state }) => ({ revision, state: [...state] }))
  writeFileSync(new URL('states.json', partsDirectory), `${JSON.stringify(golden)}\n`)
}

async function write(): Promise<void> {
  const golden: Record<string, { revision: number; state: object }[]> = {}
  for (const [name, options] of [
    ['plain', {}],
    ['encrypted', { key }],
  ] as const) {
    const fixture = new Fixture({ random: new Random(2), ...options })
    await fixture.open()
    await fixture.writes(4)
    await fixture.store.compact()
    const from = fixture.newest.revision
    await fixture.writes(2)
    await fixture.backUp('full')
    await fixture.writes(2)
    await fixture.backUp('incremental')
    await fixture.writes(2)
    await fixture.backUp('archive')
    await fixture.store.close()
    save(fixture.targetDisk, '/target', new URL(`${name}/`, goldenDirectory))
    golden[name] = fixture.history
      .filter(({ revision }) => revision >= from)
      .map(({ revision, state }) => ({ revision, state: Object.fromEntries(state) }))
  }
  writeFileSync(states, `${JSON.stringify({ key: keyHex, states: golden })}\n`)
}

function load(disk: SimulatedDisk, from: URL, to: string): void {
  disk.makeDirectory(to)
  for (const name of readdirSync(from)) {
    const url = new URL(name, from)
    if (statSync(url).isDirectory()) load(disk, new URL(`${name}/`, from), `${to}/${name}`)
    else {
      const bytes = readFileSync(url)
      const file = disk.open(`${to}/${name}`, 'create')
      file.write(bytes, 0, bytes.length, 0)
      file.close()
    }
  }
}

function save(disk: SimulatedDisk, from: string, to: URL): void {
  mkdirSync(to, { recursive: true })
  for (const name of disk.list(from)) {
    if (name === 'lock') continue
    if (!name.endsWith('.object')) {
      save(disk, `${from}/${name}`, new URL(`${name}/`, to))
      continue
    }
    const file = disk.open(`${from}/${name}`, 'read')
    const bytes = new Uint8Array(file.size())
    file.read(bytes, 0, bytes.length, 0)
    file.close()
    writeFileSync(new URL(name, to), bytes)
  }
}

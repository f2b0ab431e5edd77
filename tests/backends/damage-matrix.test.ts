/**
 * The damage matrix: every file of a closed store of each backend is flipped, truncated, deleted or replaced by an older copy.
 * The store is then verified, read, backed up and restored, and repaired. In every cell:
 *
 * 1. A read gives the right data or a coded error, and a store that failed one is not healthy.
 * 2. `verify` and `repair` change nothing, and agree with each other and with the reads.
 * 3. A backup is refused, or restores everything.
 * 4. The repaired store verifies and takes writes. It lacks data only if the repair reports a loss.
 *
 * `test:system` takes one file of each kind and one offset in it. `npm run test:backends` takes every file and many offsets.
 */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { cpSync, existsSync, globSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { KiB, OrbitError, Random, seedsFor } from '@orbitkv/base'
import { type Backend, open, repairStore, restore, type Store, verifyStore } from 'orbitkv'
import { isWholeMatrix, newDirectory } from './backends.ts'

type Model = Map<string, string>

interface Fixture {
  readonly path: string
  /** Copies of the directory after the first two rounds. */
  readonly older: readonly string[]
  readonly model: Model
}

const logSettings = {
  segmentBytes: 32 * KiB,
  zeroAheadBytes: 4 * KiB,
  reserveBytes: 4 * KiB,
  checkpointBytes: 32 * KiB,
}
const settings = {
  ...logSettings,
  durability: 'none',
  lsmMemtableBytes: 256 * KiB,
  rocksdbBackgroundJobs: 1,
  rocksdbStatistics: false,
  // The cache is shared by the process, and would serve a fixture's intact blocks for its damaged copies.
  rocksdbBlockCacheBytes: 0,
} as const
const keys = Array.from({ length: 400 }, (_, index) => `key:${String(index).padStart(4, '0')}`)
const damageCodes = ['engine.corrupt', 'engine.not_a_store', 'open.no_such_backend']
const [seed] = seedsFor('damage-matrix', { kept: [], fresh: 1 }) as [number]

/** Three rounds of puts and deletes. In an aged store the first two are compacted; a young one has all of its log. */
async function fill(backend: Backend, isAged: boolean): Promise<Fixture> {
  const path = newDirectory()
  const random = new Random(1)
  const model: Model = new Map()
  const older: string[] = []
  for (const round of [0, 1, 2]) {
    const store = await open(path, { ...settings, backend })
    for (const [index, key] of keys.entries()) {
      if (round > 0 && random.chance(2)) continue
      if (random.chance(8)) model.delete(key)
      else model.set(key, `${round} ${Buffer.from(random.bytes(index % 100 === 7 ? 2500 : 120)).toString('hex')}`)
      await (model.has(key) ? store.put(key, model.get(key)!) : store.delete(key))
    }
    if (round < 2 && isAged) await store.compact()
    await store.close()
    if (round < 2) older.push(copyOf(path))
  }
  return { path, older, model }
}

function copyOf(path: string): string {
  const copy = newDirectory()
  cpSync(path, copy, { recursive: true })
  return copy
}

function filesOf(path: string): string[] {
  return globSync('**', { cwd: path })
    .filter((name) => statSync(`${path}/${name}`).isFile())
    .sort()
}

/** Lock files hold no data, and are created if they are missing. */
function fingerprintOf(path: string): string[] {
  const hash = (name: string) =>
    createHash('md5')
      .update(readFileSync(`${path}/${name}`))
      .digest('hex')
  return filesOf(path).flatMap((name) => (name === 'lock' ? [] : `${name} ${hash(name)}`))
}

function harmsOf({ path, older }: Fixture, name: string): [string, (file: string) => void][] {
  const bytes = readFileSync(`${path}/${name}`)
  const random = new Random(seed)
  // Damage to the zeros at the end of a file would test little.
  const usedBytes = bytes.findLastIndex((byte) => byte !== 0) + 1
  const places = (count: number) => Array.from({ length: usedBytes > 0 ? count : 0 }, () => random.below(usedBytes))
  const flipsMax = Math.ceil(usedBytes / (4 * KiB)) + 3
  const copies = older.filter((copy) => existsSync(`${copy}/${name}`) && !readFileSync(`${copy}/${name}`).equals(bytes))
  return [
    ...places(isWholeMatrix ? Math.min(flipsMax, 24) : 1).map((at): [string, (file: string) => void] => {
      const flipped = Buffer.from(bytes).fill(bytes[at]! ^ (1 << random.below(8)), at, at + 1)
      return [`flipped at ${at}`, (file) => writeFileSync(file, flipped)]
    }),
    ...[...places(1), ...(isWholeMatrix ? [0] : [])].map((at): [string, (file: string) => void] => [
      `truncated to ${at}`,
      (file) => truncateSync(file, at),
    ]),
    ['deleted', (file) => rmSync(file)],
    ...copies
      .slice(isWholeMatrix ? 0 : -1)
      .map((copy): [string, (file: string) => void] => [
        `replaced by older copy ${older.indexOf(copy)}`,
        (file) => cpSync(`${copy}/${name}`, file),
      ]),
  ]
}

/** Returns false if it failed with a coded error. */
async function succeeds(work: () => unknown, codes = damageCodes): Promise<boolean> {
  try {
    await work()
    return true
  } catch (error) {
    if (error instanceof OrbitError && codes.includes(error.code)) return false
    throw error
  }
}

function stateOf(store: Store): Model {
  const text = (bytes: Uint8Array) => Buffer.from(bytes).toString()
  return new Map(Array.from(store.range(), ({ key, value }) => [text(key), text(value)]))
}

function readsOf(store: Store, model: Model): (() => void)[] {
  const get = (key: string) => {
    const value = store.get(key)
    assert.equal(value && Buffer.from(value).toString(), model.get(key), key)
  }
  return [
    ...[...keys, 'never'].map((key) => () => get(key)),
    () => assert.deepEqual(stateOf(store), model),
    () => assert.equal([...store.range({ reverse: true })].length, model.size),
  ]
}

async function withStore(path: string, use: (store: Store) => unknown): Promise<void> {
  const store = await open(path, settings)
  try {
    await use(store)
  } finally {
    await store.close()
  }
}

async function backUpAndRestore(path: string, model: Model): Promise<boolean> {
  const [repository, restored] = [newDirectory(), newDirectory()]
  const backUp = () => withStore(path, (store) => store.backup(repository))
  const isBackedUp = await succeeds(backUp, [...damageCodes, 'engine.read_only', 'backup.source_damaged'])
  if (!isBackedUp) return false
  await restore(repository, restored)
  await withStore(restored, (store) => assert.deepEqual([stateOf(store), store.health.status], [model, 'ok']))
  return true
}

async function checkCell(path: string, model: Model): Promise<void> {
  const before = fingerprintOf(path)
  const { faults } = await verifyStore(path, settings)
  const target = newDirectory()
  const repair = await repairStore(path, { target, config: logSettings })
  assert.deepEqual(fingerprintOf(path), before, 'verify and repair change nothing')
  assert.equal(repair.isWritten, faults.length > 0, `repair acts if verify finds damage: ${JSON.stringify(faults)}`)

  // First, since a read that meets the damage would make the backup refuse.
  const isBackedUp = await backUpAndRestore(faults.length > 0 ? copyOf(path) : path, model)
  assert.ok(isBackedUp || faults.length > 0, 'a store that verifies is backed up')

  let failedReads = 0
  const readAll = async (store: Store) => {
    for (const read of readsOf(store, model)) failedReads += Number(!(await succeeds(read)))
    if (failedReads > 0) assert.equal(store.health.status, 'damaged')
    if (faults.length === 0) await store.put('new', 'value')
  }
  const opens = await succeeds(() => withStore(path, readAll))
  if (faults.length === 0) return assert.deepEqual([opens, failedReads], [true, 0], 'a store that verifies can be read')

  await withStore(target, async (repaired) => {
    const state = stateOf(repaired)
    if (repair.lost.length === 0) assert.deepEqual(state, model, 'a repair that reports no loss has none')
    if (opens && failedReads === 0) assert.deepEqual(state, model, 'a repair keeps what could be read')
    await repaired.put('new', 'value')
    assert.deepEqual([(await repaired.verify()).faults, repaired.health.status], [[], 'ok'])
  })
}

/** The first file of each kind that holds state. */
function selectFiles(names: string[]): string[] {
  const kindOf = (name: string) => name.replace(/\d{6,}(-\w+)?|\.old\.\d+/, '')
  const isFirst = (name: string) => names.find((other) => kindOf(other) === kindOf(name)) === name
  if (isWholeMatrix) return names.filter((name) => isFirst(name) || !name.includes('LOG'))
  return names.filter((name) => isFirst(name) && !/lock|LOCK|LOG|IDENTITY|reserve|readers|table.*\.log/.test(name))
}

for (const backend of ['mmap', 'lsm_tree', 'rocksdb', 'btree'] as const) {
  for (const age of isWholeMatrix ? ['aged', 'young'] : ['aged']) {
    describe(`damage on ${backend}, ${age}, seed ${seed}`, async () => {
      const fixture = await fill(backend, age === 'aged')
      for (const name of selectFiles(filesOf(fixture.path))) {
        // The table backends share all files but the table's.
        if (!isWholeMatrix && (backend === 'rocksdb' || backend === 'lsm_tree') && !name.startsWith('table/')) continue
        for (const [what, harm] of harmsOf(fixture, name)) {
          test(`${name} ${what}`, async () => {
            const path = copyOf(fixture.path)
            harm(`${path}/${name}`)
            await checkCell(path, fixture.model)
          })
        }
      }
    })
  }
}

/**
 * Random lives of a store and its backups. After each event that changes the target, every listed backup must restore the
 * state that the store showed when it was taken, by its number, time or revision, and the target must verify.
 */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'
import { BackupRepository, pruneBackups, verifyBackups } from '@orbitkv/backup'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { FolderObjects } from '@orbitkv/objects'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type Backend, convert, open, type RestoreOptions, repairStore, restore, type Store } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'

const backends = ['mmap', 'lsm_tree', 'btree', 'rocksdb'] as const
const settings = {
  segmentBytes: 16 * KiB,
  zeroAheadBytes: 4 * KiB,
  reserveBytes: 0,
  scrubBytesPerSecond: 0,
  hugePages: false,
}
const eventsPerLife = 8
/** In these lives, an old copy is backed up, and then a newer copy of the same history. */
const keptSeeds: Partial<Record<Backend, number[]>> = { mmap: [2722457378], btree: [4286676971] }

interface Taken {
  readonly storeId: string
  readonly sequence: number
  readonly revision: number
  readonly state: readonly string[]
  /** A time after the backup, and before the next event. */
  readonly timeAfter: number
}

async function withStore<Result>(path: string, use: (store: Store) => Promise<Result>): Promise<Result> {
  const { backend = 'mmap' } = JSON.parse(fs.readFileSync(`${path}/orbit.json`, 'utf8'))
  const store = await open(path, { ...settings, backend })
  return use(store).finally(() => store.close())
}

async function stateOf(store: Store): Promise<string[]> {
  return Array.from(store.range(), ({ key, value }) => `${Buffer.from(key)}=${Buffer.from(value).toString().trim()}`)
}

class Life {
  readonly story: string[] = []
  readonly #folder: string
  readonly #data: string
  readonly #target: string
  readonly #random: Random
  readonly #vault: BackupRepository
  readonly #copies: string[] = []
  #taken: Taken[] = []

  constructor(folder: string, seed: number) {
    this.#folder = folder
    this.#data = `${folder}/data`
    this.#target = `${folder}/backups`
    this.#random = new Random(seed)
    const parts = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32 }
    this.#vault = new BackupRepository({ ...parts, objects: new FolderObjects(this.#target, parts) })
  }

  async live(backend: Backend): Promise<void> {
    const random = this.#random
    const events = [
      'write',
      'compact',
      'putBack',
      'putBack',
      'repair',
      'repair',
      'convert',
      'restore',
      'prune',
    ] as const
    await (await open(this.#data, { ...settings, backend })).close()
    for (const event of ['write', 'copy', 'write', 'backUp'] as const) await this.#run(event)
    for (let count = 0; count < eventsPerLife; count++) {
      await this.#run(random.pick(events))
      if (random.chance(3)) await this.#run('copy')
      if (random.chance(2)) await this.#run('write')
      if (random.chance(2)) await this.#run('backUp')
    }
  }

  async #run(event: Exclude<keyof Life, 'story' | 'live'>): Promise<void> {
    this.story.push(event)
    await this[event]()
  }

  /** Values of one size give two histories the same offsets, and large ones the same last bytes. */
  write(): Promise<unknown> {
    const random = this.#random
    return withStore(this.#data, async (store) => {
      for (let count = random.between(1, 9); count > 0; count--) {
        const key = `key:${random.between(10, 40)}`
        await (random.chance(8) ? store.delete(key) : store.put(key, String(random.uint32()).padEnd(5000)))
      }
    })
  }

  compact(): Promise<unknown> {
    return withStore(this.#data, (store) => store.compact())
  }

  copy(): void {
    this.#copies.push(`${this.#folder}/copy-${this.#copies.length}`)
    fs.cpSync(this.#data, this.#copies.at(-1)!, { recursive: true })
  }

  putBack(from: string = this.#random.pick(this.#copies)): void {
    fs.rmSync(this.#data, { recursive: true })
    fs.cpSync(from, this.#data, { recursive: true })
  }

  async repair(): Promise<void> {
    const files = fs.globSync(['log-00/*.log', '*/*.{sorted,sst}'], { cwd: this.#data }).sort()
    if (files.length === 0) return
    const file = `${this.#data}/${this.#random.pick(files)}`
    const bytes = fs.readFileSync(file)
    const at = Math.floor(bytes.length / 2)
    fs.writeFileSync(file, bytes.fill(7, at, at + 8))
    const target = `${this.#folder}/repaired-${this.story.length}`
    if ((await repairStore(this.#data, { target, config: settings })).isWritten) this.putBack(target)
  }

  convert(): Promise<unknown> {
    return convert(this.#data, { ...settings, backend: this.#random.pick(backends), keepId: true })
  }

  async restore(): Promise<void> {
    const { storeId, sequence } = this.#random.pick(this.#taken)
    fs.rmSync(this.#data, { recursive: true })
    await restore(this.#target, this.#data, { storeId, backup: sequence })
  }

  async prune(): Promise<void> {
    const { storeId, sequence, timeAfter } = this.#random.pick(this.#taken)
    await pruneBackups({ vault: this.#vault, clock: realClock, storeId, keepMs: 0, keepFrom: timeAfter })
    const [oldest] = await this.#vault.manifests(storeId)
    this.#taken = this.#taken.filter(
      (one) => one.storeId !== storeId || one.sequence >= Math.min(sequence, oldest.sequence),
    )
    await this.#check(storeId)
  }

  async backUp(): Promise<void> {
    const kind = this.#random.chance(5) ? 'full' : 'incremental'
    const made = await withStore(this.#data, async (store) => ({
      state: await stateOf(store),
      ...(await store.backup(this.#target, { kind })),
    }))
    this.story.push(`(${made.kind} ${made.sequence} at revision ${made.revision})`)
    this.#taken.push({ ...made, timeAfter: realClock.now() })
    await this.#check(made.storeId)
  }

  async #check(storeId: string): Promise<void> {
    const taken = this.#taken.filter((one) => one.storeId === storeId)
    const listed = (await this.#vault.manifests(storeId)).filter(({ kind }) => kind !== 'archive')
    assert.equal(listed.length, taken.length)
    assert.deepEqual((await verifyBackups(this.#vault, storeId)).faults, [])
    for (const [index, { sequence, revision, state }] of taken.entries()) {
      const choices: RestoreOptions[] = [{ backup: sequence }, { at: new Date(listed[index].finishedAt) }]
      if (taken.findLastIndex((one) => one.revision === revision) === index) choices.push({ at: revision })
      if (index === taken.length - 1) choices.push({})
      const choice = this.#random.pick(choices)
      const path = `${this.#folder}/restored`
      await restore(this.#target, path, { storeId, ...choice })
      assert.deepEqual(await withStore(path, stateOf), state, `backup ${sequence}, by ${JSON.stringify(choice)}`)
      fs.rmSync(path, { recursive: true })
    }
  }
}

for (const backend of backends) {
  for (const seed of seedsFor(`backup lives on ${backend}`, { kept: keptSeeds[backend] ?? [], fresh: 1 })) {
    test(`no event changes what a backup restores, starting on ${backend} (seed ${seed})`, async (t) => {
      const life = new Life(temporaryFolder(t).path, seed)
      await life.live(backend).catch((cause: unknown) => {
        throw new Error(life.story.join(' '), { cause })
      })
    })
  }
}

/**
 * Random lives of a store and its backups. After each event that changes the target, every listed backup must restore the
 * state that the store showed when it was taken, by its number, time or revision, and the target must verify. The clock
 * jumps in both directions. Old copies, rehearsals, empty stores and wrong keys try the target too, and must leave it unchanged.
 * A backup that succeeds has every write that the backup before it had, unless the operator has given those up. A random life
 * ends with damage to an object of the target.
 */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import type { TestContext } from 'node:test'
import {
  BackupRepository,
  BackupSchedule,
  backupConfig,
  Chain,
  markDamaged,
  pruneBackups,
  verifyBackups,
} from '@orbitkv/backup'
import { day, hasCode, KiB, OrbitError, Random } from '@orbitkv/base'
import { openObjects } from '@orbitkv/objects'
import { type Clock, realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type Backend, convert, open, type RestoreOptions, repairStore, restore, type Store } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk } from '../support/orbit.ts'

export const backends = ['mmap', 'lsm_tree', 'btree', 'rocksdb'] as const
const settings = {
  segmentBytes: 16 * KiB,
  zeroAheadBytes: 4 * KiB,
  reserveBytes: 0,
  scrubBytesPerSecond: 0,
  hugePages: false,
}
const eventsPerLife = 8

type Event = Exclude<keyof Life, 'story' | 'live'>

export interface Plan {
  readonly backend: Backend
  readonly seed: number
  /** The events after the first backup. Default: random ones. */
  readonly script?: readonly Event[]
  /** Default: a folder. */
  readonly target?: string
  /** What a command needs to reach the target. */
  readonly env?: Record<string, string>
}

interface Taken {
  readonly storeId: string
  readonly sequence: number
  readonly revision: number
  readonly state: readonly string[]
  /** When it was really taken, and by how much the clock was wrong. */
  readonly realTime: number
  readonly offsetMs: number
}

let offsetMs = 0
const clock: Clock = { ...realClock, now: () => realClock.now() + offsetMs }

async function withStore<Result>(path: string, use: (store: Store) => Promise<Result>): Promise<Result> {
  const { backend = 'mmap' } = JSON.parse(fs.readFileSync(`${path}/orbit.json`, 'utf8'))
  const store = await open(path, { ...settings, backend, clock })
  return use(store).finally(() => store.close())
}

async function stateOf(store: Store): Promise<string[]> {
  return Array.from(store.range(), ({ key, value }) => `${Buffer.from(key)}=${Buffer.from(value).toString().trim()}`)
}

class Life {
  readonly story: string[] = []
  readonly #folder: string
  readonly #plan: Plan
  readonly #data: string
  readonly #target: string
  readonly #random: Random
  /** For the wrong clocks and second writers, so that the kept seeds keep their other events. */
  readonly #more: Random
  readonly #vault: BackupRepository
  readonly #copies: string[] = []
  #taken: Taken[] = []
  /** The acknowledged writes that each directory has, and those of the newest backup. */
  readonly #writes = new Map<string, readonly number[]>()
  #backedUp: readonly number[] = []
  #writeCount = 0
  /** The directories that an operator has restored since their last backup. */
  readonly #excused = new Set<string>()

  constructor(folder: string, plan: Plan & { readonly target: string }, vault: BackupRepository) {
    this.#folder = folder
    this.#plan = plan
    this.#data = `${folder}/data`
    this.#target = plan.target
    this.#random = new Random(plan.seed)
    this.#more = new Random(~plan.seed)
    this.#vault = vault
  }

  async live(): Promise<void> {
    const { backend, script } = this.#plan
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
    offsetMs = 0
    await (await open(this.#data, { ...settings, backend })).close()
    for (const event of ['write', 'copy', 'write', 'backUp'] as const) await this.#run(event)
    for (const event of script ?? []) await this.#run(event)
    for (let count = 0; script === undefined && count < eventsPerLife; count++) {
      if (this.#more.chance(3))
        await this.#run(this.#more.pick(['setClock', 'setClock', 'resetTime', 'runCopy'] as const))
      await this.#run(random.pick(events))
      if (this.#more.chance(3)) await this.#run(this.#more.pick(['rehearse', 'startEmpty', 'useWrongKey'] as const))
      if (random.chance(3)) await this.#run('copy')
      if (random.chance(2)) await this.#run('write')
      if (random.chance(2)) await this.#run('backUp')
    }
    if (script === undefined) await this.#run('damage')
  }

  async #run(event: Event): Promise<void> {
    this.story.push(event)
    await this[event]()
  }

  /** Values of one size give two histories the same offsets, and large ones the same last bytes. */
  write(): Promise<unknown> {
    const random = this.#random
    return withStore(this.#data, async (store) => {
      const { revision } = store.owner
      for (let count = random.between(1, 9); count > 0; count--) {
        const key = `key:${random.between(10, 40)}`
        await (random.chance(8) ? store.delete(key) : store.put(key, String(random.uint32()).padEnd(5000)))
      }
      // Deleting absent keys writes nothing that a copy could lack.
      if (store.owner.revision !== revision)
        this.#writes.set(this.#data, [...(this.#writes.get(this.#data) ?? []), ++this.#writeCount])
    })
  }

  setClock(): void {
    offsetMs = offsetMs === 0 ? this.#more.pick([-400, -1, 1, 400]) * day : 0
    this.story.push(`(${offsetMs / day} days)`)
  }

  resetTime(): Promise<unknown> {
    return withStore(this.#data, async ({ owner }) => {
      while (!owner.resetTime());
    })
  }

  /** A copy takes a write and a backup while the store's schedule runs. The copy must be refused. */
  async runCopy(): Promise<void> {
    await this.backUp()
    const copy = `${this.#folder}/trial-${this.story.length}`
    fs.cpSync(this.#data, copy, { recursive: true })
    await withStore(this.#data, async (store) => {
      const config = backupConfig.parse({})
      const options = { source: store, vault: this.#vault, disk: realDisk(), clock, config, isStandalone: true }
      const schedule = new BackupSchedule({ ...options, tell: () => {} })
      const archive = async (): Promise<void> => {
        await store.put('key:live', String(this.#more.uint32()))
        await schedule.archiveRest(new AbortController().signal)
      }
      await archive()
      await this.#noteNewest(store)
      await withStore(copy, (trial) => trial.put('key:trial', '').then(() => this.#refused(trial, 'backup.behind')))
      await archive()
      await this.#noteNewest(store)
    })
    this.#backedUp = [...this.#backedUp, ++this.#writeCount]
    this.#writes.set(this.#data, this.#backedUp)
    await this.backUp()
  }

  async rehearse(): Promise<void> {
    const path = `${this.#folder}/rehearsal-${this.story.length}`
    await restore(this.#target, path, { clock })
    await withStore(path, async (store) => {
      await store.put('key:trial', '')
      await this.#refused(store, 'backup.not_owner')
    })
  }

  async startEmpty(): Promise<void> {
    const store = await open(`${this.#folder}/empty-${this.story.length}`, settings)
    await this.#refused(store, 'backup.not_owner').finally(() => store.close())
  }

  useWrongKey(): Promise<void> {
    return withStore(this.#data, (store) => this.#refused(store, /other_key|not_encrypted/, 'ab'.repeat(32)))
  }

  /** A restore gives the newest state or fails. The next backup does not build on the object, and so restores again. */
  async damage(): Promise<void> {
    await this.#run('write')
    await this.backUp()
    const { storeId, state } = this.#taken.at(-1)!
    const { objects } = this.#vault
    const { manifests } = await Chain.read(this.#vault, storeId)
    const key = this.#vault.pieceKey(storeId, this.#more.pick(manifests.flatMap(({ pieces }) => pieces)))
    const body = Uint8Array.from(await objects.get(key))
    const how = this.#more.pick(['deleted', 'cut short', 'altered'] as const)
    this.story.push(`(${how})`)
    if (how === 'deleted') await objects.delete(key)
    else if (how === 'cut short') await objects.put(key, body.subarray(0, this.#more.below(body.length)))
    else {
      body[this.#more.below(body.length)] ^= 1
      await objects.put(key, body)
      await markDamaged(this.#vault, (await verifyBackups(this.#vault, storeId)).damaged)
    }
    const assertRestores = async (path: string): Promise<void> => {
      await restore(this.#target, path, { clock })
      assert.deepEqual(await withStore(path, stateOf), state)
    }
    await assertRestores(`${this.#folder}/damaged`).catch((error: unknown) => {
      if (!(error instanceof OrbitError) || !/^(backup|objects)\./.test(error.code)) throw error
    })
    const { kind } = await withStore(this.#data, (store) => store.backup(this.#target, { kind: 'incremental' }))
    assert.equal(kind, 'full')
    await assertRestores(`${this.#folder}/healed`)
  }

  async #refused(store: Store, code: string | RegExp, key?: string): Promise<void> {
    const before = await this.#vault.keys('')
    await assert.rejects(store.backup(this.#target, key === undefined ? {} : { key }), { code })
    assert.deepEqual(await this.#vault.keys(''), before)
  }

  async #noteNewest(store: Store): Promise<void> {
    const hold = await store.holdFiles()
    await hold.release()
    const { storeId } = hold
    const { kind, sequence, end } = (await this.#vault.manifests(storeId)).at(-1)!
    const taken = { storeId, sequence, revision: end.revision, state: await stateOf(store) }
    if (kind !== 'archive') this.#taken.push({ ...taken, realTime: realClock.now(), offsetMs })
  }

  compact(): Promise<unknown> {
    return withStore(this.#data, (store) => store.compact())
  }

  copy(): void {
    this.#copies.push(`${this.#folder}/copy-${this.#copies.length}`)
    fs.cpSync(this.#data, this.#copies.at(-1)!, { recursive: true })
    this.#inherit(this.#copies.at(-1)!, this.#data)
  }

  putBack(from: string = this.#random.pick(this.#copies)): void {
    fs.rmSync(this.#data, { recursive: true })
    fs.cpSync(from, this.#data, { recursive: true })
    this.#inherit(this.#data, from)
  }

  #inherit(path: string, from: string): void {
    this.#writes.set(path, this.#writes.get(from) ?? [])
    if (this.#excused.has(from)) this.#excused.add(path)
    else this.#excused.delete(path)
  }

  async repair(): Promise<void> {
    const files = fs.globSync(['log-00/*.log', '*/*.{sorted,sst}'], { cwd: this.#data }).sort()
    if (files.length === 0) return
    const file = `${this.#data}/${this.#random.pick(files)}`
    const bytes = fs.readFileSync(file)
    const at = Math.floor(bytes.length / 2)
    fs.writeFileSync(file, bytes.fill(7, at, at + 8))
    const target = `${this.#folder}/repaired-${this.story.length}`
    this.#inherit(target, this.#data)
    if ((await repairStore(this.#data, { target, config: settings })).isWritten) this.putBack(target)
  }

  convert(): Promise<unknown> {
    return convert(this.#data, { ...settings, backend: this.#random.pick(backends) })
  }

  async restore(): Promise<void> {
    const { storeId, sequence } = this.#random.pick(this.#taken)
    fs.rmSync(this.#data, { recursive: true })
    await restore(this.#target, this.#data, { storeId, backup: sequence, takeOver: true, clock })
    this.#excused.add(this.#data)
    await this.backUp()
  }

  async prune(): Promise<void> {
    const { storeId, sequence, realTime } = this.#random.pick(this.#taken)
    await pruneBackups({ vault: this.#vault, clock: realClock, storeId, keepMs: 0, keepFrom: realTime })
    const [oldest] = await this.#vault.manifests(storeId)
    // Only a backup whose clock was right can show that those after it are young.
    const isYoung = (one: Taken): boolean => one.storeId === storeId && one.realTime > realTime && one.offsetMs === 0
    const needed = Math.min(this.#taken.find(isYoung)?.sequence ?? Infinity, oldest.sequence)
    const isRight = this.#taken.every((one) => one.offsetMs === 0)
    const keptFrom = isRight ? Math.min(sequence, needed) : needed
    this.#taken = this.#taken.filter((one) => one.storeId !== storeId || one.sequence >= keptFrom)
    await this.#check(storeId)
  }

  async backUp(): Promise<void> {
    const kind = this.#random.chance(5) ? 'full' : 'incremental'
    const take = (): Promise<void> => withStore(this.#data, (store) => this.#take(store, kind))
    const writes = this.#writes.get(this.#data) ?? []
    try {
      await take()
      const lost = this.#backedUp.filter((write) => !writes.includes(write))
      if (!this.#excused.has(this.#data)) assert.deepEqual(lost, [], 'a backup has given up writes unasked')
    } catch (error) {
      const isRefused = hasCode(error, 'backup.behind') || hasCode(error, 'backup.not_owner')
      if (
        !isRefused ||
        !this.story.slice(this.story.findLastIndex((one) => / at revision /.test(one))).includes('putBack')
      )
        throw error
      await this.#check(this.#taken.at(-1)!.storeId)
      this.story.push('(adopt)')
      await orbitOk(['backup', 'adopt', '--data', this.#data, '--to', this.#target], { env: this.#plan.env ?? {} })
      await take()
    }
    this.#backedUp = writes
    this.#excused.delete(this.#data)
    await this.#check(this.#taken.at(-1)!.storeId)
  }

  async #take(store: Store, kind: 'full' | 'incremental'): Promise<void> {
    const made = { state: await stateOf(store), ...(await store.backup(this.#target, { kind })) }
    this.story.push(`(${made.kind} ${made.sequence} at revision ${made.revision})`)
    this.#taken.push({ ...made, realTime: realClock.now(), offsetMs })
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
      await restore(this.#target, path, {
        ...(Object.keys(choice).length > 0 || storeId !== this.#taken.at(-1)!.storeId ? { storeId } : {}),
        clock,
        ...choice,
      })
      assert.deepEqual(await withStore(path, stateOf), state, `backup ${sequence}, by ${JSON.stringify(choice)}`)
      fs.rmSync(path, { recursive: true })
    }
  }
}

export async function live(t: TestContext, plan: Plan): Promise<void> {
  const folder = temporaryFolder(t).path
  const { target = `${folder}/backups` } = plan
  const parts = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32 }
  const objects = await openObjects(target, parts)
  t.after(() => objects.close())
  const life = new Life(folder, { ...plan, target }, new BackupRepository({ ...parts, objects }))
  await life.live().catch((cause: unknown) => {
    throw new Error(`${life.story.join(' ')}: ${String(cause)}`, { cause })
  })
}

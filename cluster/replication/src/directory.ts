/**
 * A replica on disk. Spec: docs/formats/cluster-v1.md
 *
 *   N/replica.json   identity, fence, what it may have lost, and the name of the current store
 *   N/store-ID/      a store; replacing replica.json switches to another atomically
 *   N/damaged-ID/    a former store, kept until the replica has again all that it may have lost
 *   N.kept-ID/       what may hold writes that the shard has lost. Only an operator removes it.
 *
 * An identity stands for a fence: if that is lost, so is the identity. Whatever the log loses is recorded before anything
 * cuts, patches or replaces it (rule 7).
 */

import { dirname } from 'node:path'
import { assert, hasCode, type Mutex } from '@orbitkv/base'
import { entriesOf } from '@orbitkv/log'
import { type Disk, makeDurableDirectory } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { compareEntries, type Entry, type Fence, unbounded } from './core/epochs.ts'
import { type ReplicaId, votersOf } from './core/quorum.ts'
import { DamagedStore, survey } from './damaged-store.ts'
import type { ReplicaContext } from './protocol.ts'
import { readStateFile, restoreStateFile, writeStateFile } from './state-file.ts'

export interface State {
  readonly id: ReplicaId
  readonly fence: Fence
  readonly store: string
  readonly lost?: Entry | undefined
  readonly oldCopyAt?: number | undefined
  readonly holdMs?: number | undefined
}

const unfenced: Fence = { epoch: 0, election: '', members: [], forming: true }
const anything: Entry = { epoch: unbounded, position: unbounded }
const damageCodes = ['engine.not_a_store', 'engine.corrupt', 'disk.not_found']

/** Makes a closed store in `path` the store of a replica that is not part of a shard yet. */
export function createReplicaOf(disk: Disk, path: string, replica: Pick<State, 'id' | 'store'>): Promise<void> {
  return writeStateFile(disk, `${path}/replica.json`, { ...replica, fence: unfenced })
}

export class ReplicaDirectory {
  readonly #context: ReplicaContext
  readonly #statePath: string
  #state: State = { id: '', fence: unfenced, store: '' }
  /** The last position of a store that has failed, until a store opens again. */
  #knownEnd: number | undefined

  constructor(context: ReplicaContext) {
    this.#context = context
    this.#statePath = `${context.path}/replica.json`
  }

  get id(): ReplicaId {
    return this.#state.id
  }

  get fence(): Fence {
    return this.#state.fence
  }

  /** The replica may have acknowledged entries up to this one that its store lacks. */
  get lost(): Entry | undefined {
    return this.#state.lost
  }

  /** See `LogHead.oldCopyAt`. */
  get oldCopyAt(): number | undefined {
    return this.#state.oldCopyAt
  }

  /** The hold that the replica's last leader asked for (rule 11). */
  get holdMs(): number {
    return this.#state.holdMs ?? 0
  }

  /** The paths of the former stores. */
  get setAside(): string[] {
    return this.#list('damaged-').map((name) => this.#pathOf(name))
  }

  /**
   * Opens the current store, or creates an empty replica under a new identity. Recovery would truncate the log at a
   * hole in its tail and lose the valid batches after it, so such a store counts as damaged unless `mayCut` is set.
   */
  async open({ mayCut = false } = {}): Promise<Store | DamagedStore> {
    const { storage, shard, path, report } = this.#context
    const state = await this.#readState()
    if (state === undefined) return this.#create()
    // A killed process may have renamed the file without making that durable.
    await storage.disk.syncDirectory(path)
    this.#state = state
    const others = this.#list('store-').filter((name) => name !== state.store)
    if (state.lost !== undefined && others.length > 0) await this.#putAside(others)
    else for (const name of others) await this.remove(name)
    const tail = await survey(this.#context, this.#pathOf(state.store), 'tail')
    const missing = tail.holes.find(({ after, next }) => after < tail.committed && next?.position !== after + 1)
    if (missing !== undefined) return this.markDamaged(`committed position ${missing.after + 1} is not in its log`)
    if (!mayCut && (tail.badHeaders.size > 0 || tail.holes.some(({ next }) => next !== undefined)))
      return this.markDamaged('the end of its log has a hole', { mayBeTorn: true })
    if (!tail.isEndCertain) await this.#noteLoss(this.#unknownEnd(tail.last.epoch))
    try {
      const store = await storage.open(shard, this.#pathOf(state.store), false)
      const { status, reason } = store.health
      if (status === 'damaged') return await store.close().then(() => this.markDamaged(reason))
      if (!tail.isEndCertain) report('warn', 'cut a torn or damaged end off the log', { position: store.log.head })
      this.#knownEnd = undefined
      return store
    } catch (error) {
      if (!damageCodes.some((code) => hasCode(error, code))) throw error
      return this.markDamaged((error as Error).message)
    }
  }

  /** A process that outlives the failure of its store knows where the log ended, so a torn end can hide no later entry. */
  noteEnd(position: number): void {
    this.#knownEnd = position
  }

  /** Surveys the current store, which must be closed, and records what it may have lost. */
  async markDamaged(reason: string, { mayBeTorn = false } = {}): Promise<DamagedStore> {
    const path = this.#pathOf(this.#state.store)
    const log = await survey(this.#context, path, 'all')
    const store = new DamagedStore(this.#context, { path, log, reason, mayBeTorn, epochMax: this.fence.epoch })
    await this.#noteLoss(log.isEndCertain ? store.head : this.#unknownEnd(log.last.epoch))
    this.#context.report('warn', 'replica is damaged and will be rebuilt from its peers', { reason })
    return store
  }

  /**
   * Records what an old copy may have forgotten: any entry and any fence up to the epoch of the shard's record. A replica
   * that is no longer a voter needs only the fence, so that it cannot help a deposed leader.
   */
  async markOldCopy(record: Fence | undefined): Promise<void> {
    if (this.id === '') return
    if (record === undefined || record.members.length === 0) return this.#noteLoss(anything)
    const isVoter = votersOf(record).includes(this.id)
    const epoch = Math.max(record.epoch, this.fence.epoch)
    await this.#save({ ...this.#state, oldCopyAt: epoch })
    if (isVoter) await this.#noteLoss({ epoch, position: unbounded })
    // Only its old fence shows that a copy is not part of the shard's present history.
    const isOfHistory = isVoter || this.fence.epoch >= (record.forcedAt ?? 1)
    if (isOfHistory && record.epoch > this.fence.epoch) await this.setFence(record)
  }

  /** Puts replica.json back while the store is open, since the replica would lose its identity without it. */
  restoreState(writes: Mutex, isOpen: () => boolean): Promise<void> {
    return restoreStateFile(this.#context, this.#statePath, writes, () => (isOpen() ? [this.#state, 1] : undefined))
  }

  async setFence(fence: Fence): Promise<void> {
    const { epoch, election, members, next, forming, forcedAt, forcedRevision, keepsPositions, lacksCopies } = fence
    assert(epoch > this.fence.epoch, 'a fence only rises')
    await this.#save({
      ...this.#state,
      fence: { epoch, election, members, next, forming, forcedAt, forcedRevision, keepsPositions, lacksCopies },
    })
  }

  async setHold(holdMs: number): Promise<void> {
    if (holdMs !== this.holdMs) await this.#save({ ...this.#state, holdMs })
  }

  /** Lowers the recorded loss to `limit`, for a caller that knows that no later entry can matter. */
  async limitLoss(limit: Entry): Promise<void> {
    if (this.lost !== undefined && compareEntries(limit, this.lost) < 0)
      await this.#save({ ...this.#state, lost: limit })
  }

  /** Call this once the current store durably holds everything up to `lost`. */
  async clearLoss(): Promise<void> {
    for (const path of this.setAside) await this.#context.storage.remove(path)
    if ((this.lost ?? this.oldCopyAt) !== undefined)
      await this.#save({ ...this.#state, lost: undefined, oldCopyAt: undefined })
  }

  /** Writes a snapshot beside the current store, and returns its name. */
  async stage(chunks: AsyncIterable<Uint8Array>): Promise<string> {
    const { storage, newId } = this.#context
    const name = `store-${newId()}`
    try {
      await makeDurableDirectory(storage.disk, this.#pathOf(name))
      await storage.install(this.#pathOf(name), chunks)
      return name
    } catch (error) {
      await this.remove(name)
      throw error
    }
  }

  /** Makes a staged store current. The next `open` removes the old store, or sets it aside if a loss is recorded. */
  async switchTo(store: string, { keepsOld = false } = {}): Promise<void> {
    if (keepsOld) await this.keep(this.#pathOf(this.#state.store))
    return this.#save({ ...this.#state, store })
  }

  /** Gives up the identity. The next `open` creates a new one. */
  async abandon(reason: string): Promise<void> {
    this.#context.report('warn', 'replica is damaged and will be rebuilt', { reason })
    await this.#removeState()
  }

  /** Renames a directory of the replica, or the whole replica, to `N.kept-ID`, which only an operator removes. */
  async keep(from: string = this.#context.path): Promise<void> {
    const { storage, path, newId, report } = this.#context
    if (!storage.disk.exists(from)) return
    const to = `${path}.kept-${newId()}`
    await storage.disk.replace(from, to)
    await storage.disk.syncDirectory(dirname(path))
    report('warn', 'kept a copy that may hold lost writes; delete it when it is no longer needed', { path: to })
  }

  /**
   * Restarts from a store that `fill` writes, and keeps all other stores. The new store's entries may differ from the
   * old ones at the same positions, so the replica gets a new identity. The current store must be closed.
   */
  async restartFrom(fill: (target: string) => Promise<void>): Promise<void> {
    const { storage, node, newId } = this.#context
    const store = `store-${newId()}`
    await this.#noteLoss(anything)
    await fill(this.#pathOf(store))
    await storage.disk.syncDirectory(this.#context.path)
    for (const path of [this.#pathOf(this.#state.store), ...this.setAside]) await this.keep(path)
    await this.#save({ id: `${node}/${newId()}`, fence: unfenced, store, lost: anything })
  }

  async destroy(): Promise<void> {
    await this.#removeState()
    await this.#context.storage.remove(this.#context.path)
  }

  remove(name: string): Promise<void> {
    return this.#context.storage.remove(this.#pathOf(name))
  }

  async #readState(): Promise<State | undefined> {
    try {
      return readStateFile<State>(this.#context.storage.disk, this.#statePath)
    } catch (error) {
      if (!hasCode(error, 'replication.bad_state_file')) throw error
      await this.abandon((error as Error).message)
      return undefined
    }
  }

  async #create(): Promise<Store> {
    const { storage, shard, node, path, newId } = this.#context
    this.#knownEnd = undefined
    await makeDurableDirectory(storage.disk, path)
    await this.#putAside(this.#list('store-'))
    const name = `store-${newId()}`
    const lost = this.setAside.length > 0 ? anything : undefined
    let store: Store | undefined
    try {
      store = await storage.open(shard, this.#pathOf(name), true)
      await this.#save({ id: `${node}/${newId()}`, fence: unfenced, store: name, lost })
      return store
    } catch (error) {
      await store?.close()
      await this.remove(name)
      throw error
    }
  }

  /** The fence bounds the epoch of every entry, except in a copy that is not part of a shard yet. */
  #unknownEnd(lastEpoch = 0): Entry {
    return { epoch: Math.max(this.fence.epoch, lastEpoch), position: this.#knownEnd ?? unbounded }
  }

  async #noteLoss(lost: Entry): Promise<void> {
    if (this.lost === undefined || compareEntries(lost, this.lost) > 0) await this.#save({ ...this.#state, lost })
  }

  async #putAside(names: readonly string[]): Promise<void> {
    const { storage, path, newId } = this.#context
    for (const name of names) await storage.disk.replace(this.#pathOf(name), this.#pathOf(`damaged-${newId()}`))
    await storage.disk.syncDirectory(path)
  }

  async #save(state: State): Promise<void> {
    await writeStateFile(this.#context.storage.disk, this.#statePath, state)
    this.#state = state
  }

  async #removeState(): Promise<void> {
    const { storage, path } = this.#context
    if (!storage.disk.exists(this.#statePath)) return
    await storage.disk.discard(this.#statePath)
    await storage.disk.syncDirectory(path)
  }

  #pathOf(name: string): string {
    return `${this.#context.path}/${name}`
  }

  #list(prefix: string): string[] {
    return entriesOf(this.#context.storage.disk, this.#context.path).filter((name) => name.startsWith(prefix))
  }
}

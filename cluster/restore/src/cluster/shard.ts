/**
 * One shard that this node restores for a new cluster, straight into the directory of its replica.
 *
 * Each method does whatever its result still needs, so it may be called again, also by a later process.
 * Invariants: `restored.json` exists only while the store is complete at the revision that it names, and `replica.json`
 * is written last.
 */

import { isBeingRestored, type Moment, type RestorePlan, type StagedRestore, stageRestore } from '@orbitkv/backup'
import { createReplicaOf, readStateFile, writeStateFile } from '@orbitkv/replication'
import type { Clock, Disk, RandomUint32 } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import type { PlannedStore } from '../plan.ts'
import { BackupTail } from '../tail.ts'

const storeName = 'store-restored'
const markName = 'restored.json'

/** The machine that restores. */
export interface RestoreMachine {
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Deletes a directory with its contents, if it exists. */
  readonly remove: (path: string) => Promise<void>
}

export interface RestoredShardOptions {
  readonly machine: RestoreMachine
  readonly shard: number
  /** The replica's directory. */
  readonly path: string
  /** The id of the restore. */
  readonly id: string
  /** Resolves to undefined if the shard did not exist at that point. */
  readonly plan: (moment: Moment, isRequired: boolean) => Promise<PlannedStore | undefined>
  readonly open: (store: Pick<RestorePlan, 'coldObjects'> & { shard: number; path: string }) => Promise<Store>
}

interface Mark {
  readonly id: string
  readonly revision: number
}

/** Whether the restore with this id has completed the store in a replica's directory. */
export function isRestoredReplica(disk: Disk, path: string, id: string): boolean {
  return readStateFile<Mark>(disk, `${path}/${markName}`)?.id === id
}

export class RestoredShard {
  readonly shard: number
  bytesDone = 0
  bytesTotal = 0
  readonly #options: RestoredShardOptions
  readonly #disk: Disk
  readonly #storePath: string
  readonly #markPath: string
  #planned: { store: PlannedStore; moment: Moment } | undefined
  #staged: StagedRestore | undefined
  #tail: BackupTail | undefined
  #store: Store | undefined

  constructor(options: RestoredShardOptions) {
    this.shard = options.shard
    this.#options = options
    this.#disk = options.machine.disk
    this.#storePath = `${options.path}/${storeName}`
    this.#markPath = `${options.path}/${markName}`
  }

  /** Chooses the backup to restore. Resolves to false if the shard did not exist at that point. */
  async plan(moment: Moment, { isRequired = false } = {}): Promise<boolean> {
    const store = await this.#options.plan(moment, isRequired)
    this.#planned = store && { store, moment }
    this.bytesTotal = store?.plan.bytes ?? 0
    return store !== undefined
  }

  /** Downloads the planned backup, and reads from its log what the shard needs of others. */
  async tail(): Promise<BackupTail> {
    if (this.#tail !== undefined) return this.#tail
    const staged = await this.#stage()
    this.#tail = new BackupTail(this.shard, staged.plan).add(staged.batches())
    return this.#tail
  }

  /** Completes the store at a revision, and opens it. */
  async storeAt(revision: number): Promise<Store> {
    const { id, open } = this.#options
    const mark = readStateFile<Mark>(this.#disk, this.#markPath)
    if (mark?.id !== id || mark.revision !== revision) {
      await (await this.#stage()).finish(revision)
      this.#staged = undefined
      await writeStateFile(this.#disk, this.#markPath, { id, revision })
    }
    this.bytesDone = this.bytesTotal
    const { coldObjects } = this.#planned!.store.plan
    this.#store ??= await open({ shard: this.shard, path: this.#storePath, coldObjects })
    return this.#store
  }

  /** Closes the store, and makes it the replica with this id. */
  async install(replica: string): Promise<void> {
    await this.close()
    await createReplicaOf(this.#disk, this.#options.path, { id: replica, store: storeName })
  }

  async discard(): Promise<void> {
    await this.close()
    this.bytesDone = this.bytesTotal = 0
    await this.#options.machine.remove(this.#options.path)
  }

  async close(): Promise<void> {
    const store = this.#store
    this.#store = undefined
    await store?.close()
  }

  async #stage(): Promise<StagedRestore> {
    if (this.#staged !== undefined) return this.#staged
    const { store, moment } = this.#planned!
    const { machine } = this.#options
    const { disk } = machine
    const path = this.#storePath
    await this.close()
    if (disk.exists(this.#markPath)) {
      disk.remove(this.#markPath)
      await disk.syncDirectory(this.#options.path)
    }
    // The files of a completed store are no longer those of the backup.
    if (!isBeingRestored(disk, path)) await machine.remove(path)
    const progress = (bytesDone: number, bytesTotal: number): void =>
      void Object.assign(this, { bytesDone, bytesTotal })
    this.#staged = await stageRestore(store.plan, { ...machine, vault: store.vault, path, moment, progress })
    return this.#staged
  }
}

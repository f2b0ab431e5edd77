/**
 * One shard that this node restores for a new cluster, straight into the directory of its replica.
 *
 * Each method does whatever its result still needs, so it may be called again, also by a later process.
 * Invariants: `restored.json` exists only while the store is complete at the revision that it names, and `replica.json`
 * is written last.
 */

import { createReplicaOf, readStateFile, writeStateFile } from '@orbitkv/replication'
import type { Disk } from '@orbitkv/runtime'
import type { RestoreSource } from '../plan.ts'
import { StagedShard, type StagedShardOptions } from '../planned-shard.ts'

const storeName = 'store-restored'
const markName = 'restored.json'

export interface RestoredShardOptions extends StagedShardOptions {
  readonly shard: number
  /** The replica's directory. */
  readonly path: string
  /** The id of the restore. */
  readonly id: string
}

interface Mark {
  readonly id: string
  readonly revision: number
}

/** Whether the restore with this id has completed the store in a replica's directory. */
export function isRestoredReplica(disk: Disk, path: string, id: string): boolean {
  return readStateFile<Mark>(disk, `${path}/${markName}`)?.id === id
}

export class RestoredShard extends StagedShard {
  readonly #options: RestoredShardOptions
  readonly #markPath: string

  constructor(source: RestoreSource, options: RestoredShardOptions) {
    super(source, options.shard, { ...options, path: `${options.path}/${storeName}` })
    this.#options = options
    this.#markPath = `${options.path}/${markName}`
  }

  /** Closes the store, and makes it the replica with this id. */
  async install(replica: string): Promise<void> {
    await this.close()
    await createReplicaOf(this.#options.machine.disk, this.#options.path, { id: replica, store: storeName })
  }

  override async discard(): Promise<void> {
    await super.discard()
    await this.#options.machine.remove(this.#options.path)
  }

  protected override completeAt(): number | undefined {
    const mark = readStateFile<Mark>(this.#options.machine.disk, this.#markPath)
    return mark?.id === this.#options.id ? mark.revision : undefined
  }

  protected override async setCompleteAt(revision: number | undefined): Promise<void> {
    const { machine, id, path } = this.#options
    if (revision !== undefined) return writeStateFile(machine.disk, this.#markPath, { id, revision })
    if (!machine.disk.exists(this.#markPath)) return
    machine.disk.remove(this.#markPath)
    await machine.disk.syncDirectory(path)
  }
}

/**
 * The records through which the nodes of a new cluster restore it together. They are kept in the coordinator, under
 * `restore/`. Spec: docs/formats/restore-v1.md
 *
 * Every request is repeated while the coordinator is unavailable, for at most `patienceMs`.
 */

import type { Moment } from '@orbitkv/backup'
import { OrbitError, second } from '@orbitkv/base'
import { type Coordinator, coordinatorErrors, type Entry } from '@orbitkv/coordination'
import type { SlotAssignment } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { SuspectEnd } from '../unrecorded.ts'

const version = 1
const putAttemptsMax = 5

/** What is restored, and by whom. The first node writes it, and the others add themselves. */
export interface Agreement {
  /** It becomes the id of the cluster. */
  readonly id: string
  readonly set: string
  readonly moment?: Moment
  readonly size: number
  readonly replicas: number
  readonly shards: readonly number[]
  /** They count in the placement, whether or not the backup has them. */
  readonly serviceShards: readonly number[]
  readonly nodes: readonly { readonly id: string; readonly zone: string }[]
}

/** Only the node that restores the shard writes it. */
export interface ShardProposal {
  /** Where the shard is cut. It only falls. Null: the shard does not exist at the restore point. */
  readonly revision: number | null
  /** The newest revision that the backups hold at the restore point. */
  readonly held?: number | undefined
  /** When that revision was written. */
  readonly heldAt?: number | undefined
  /** What the shard's recoveries have given up by the restore point. */
  readonly jumps?: readonly Jump[] | undefined
  /** The time from which writes that the backups hold are left out. */
  readonly droppedFrom?: number | undefined
  /** The fingerprint of the last cut that met this shard's needs. */
  readonly accepts?: string | undefined
  /** Present if the shard's backup may follow a forced recovery that left no record. */
  readonly suspect?: SuspectEnd | undefined
  /** Set if the proposal has fallen out of a history. A recovery had already given up the revisions between these two. */
  readonly abandoned?: { readonly after: number; readonly before: number } | undefined
  /** A shard that gave up its part of one of this shard's transactions, and when it did. */
  readonly orphanedBy?: { readonly shard: number; readonly time: number } | undefined
  /** Present once the shard's store is restored to that cut. */
  readonly contents?: ShardContents | undefined
}

/** The revisions between `after` and `before` were given up at `time`. */
export interface Jump {
  readonly after: number
  readonly before: number
  readonly time: number
}

/** What the other nodes must know of a restored store. */
export interface ShardContents {
  readonly claims: readonly SlotAssignment[]
  /** The ids of the transactions that it has decided to commit. */
  readonly decided: readonly string[]
  /** A shard of which it needs more than the cut includes. */
  readonly lacks?: number | undefined
}

export interface NodeProgress {
  readonly bytesDone: number
  readonly bytesTotal: number
  readonly leftMs?: number | undefined
}

interface Records {
  readonly 'restore/agreement': Agreement
  readonly [key: `restore/shards/${number}`]: ShardProposal
  readonly [key: `restore/progress/${string}`]: NodeProgress
}

export interface RecordsOptions {
  readonly coordinator: Coordinator
  readonly clock: Clock
  readonly patienceMs: number
  readonly warn: (error: Error) => void
}

export class RestoreRecords {
  readonly #coordinator: Coordinator
  readonly #options: RecordsOptions
  readonly #entries = new Map<string, Entry>()
  /** The revision of the last listing. Every node polls, so it asks only for the changes since then. */
  #listedRevision: number | undefined

  constructor(options: RecordsOptions) {
    this.#coordinator = options.coordinator
    this.#options = options
  }

  async refresh(): Promise<void> {
    const { entries, revision } = await this.patiently(() => {
      const after = this.#listedRevision
      // After a failure the coordinator may be another one, whose revisions mean something else.
      this.#listedRevision = undefined
      return this.#coordinator.list(after)
    })
    for (const entry of entries) this.#remember(entry)
    this.#listedRevision = revision
  }

  /** A listing may arrive after the reply to a later write. */
  #remember(entry: Entry): void {
    if (entry.revision > (this.#entries.get(entry.key)?.revision ?? 0)) this.#entries.set(entry.key, entry)
  }

  get hasCluster(): boolean {
    return this.#entries.has('cluster/config')
  }

  /** As of the last refresh or write. Throws `coordinator.bad_record`. */
  get<Key extends keyof Records>(key: Key): Records[Key] | undefined {
    const text = this.#entries.get(key)?.value
    if (text === undefined) return undefined
    try {
      const { version: found, ...record } = JSON.parse(text)
      if (found === version) return record
    } catch (error) {
      throw coordinatorErrors.bad_record({ key, problem: 'it is not a JSON object' }, error)
    }
    throw coordinatorErrors.bad_record({ key, problem: `it does not have version ${version}` })
  }

  /** Replaces the record that `get` returns. Resolves to false, after a refresh, if it has changed since. */
  async swap<Key extends keyof Records>(key: Key, record: Records[Key]): Promise<boolean> {
    const swap = { key, expected: this.#entries.get(key)?.value, value: JSON.stringify({ version, ...record }) }
    if (swap.expected === swap.value) return true
    const revision = await this.patiently(() => this.#coordinator.swap(swap))
    if (revision === undefined) await this.refresh()
    else this.#remember({ key, value: swap.value, revision })
    return revision !== undefined
  }

  /** Writes a record that has no other writer. A swap fails then only if an earlier reply was lost. */
  async put<Key extends keyof Records>(key: Key, record: Records[Key]): Promise<void> {
    for (let attempt = 0; attempt < putAttemptsMax; attempt++) if (await this.swap(key, record)) return
    throw coordinatorErrors.contended({ key, attempts: putAttemptsMax })
  }

  async patiently<Result>(request: () => Promise<Result>): Promise<Result> {
    const { clock, patienceMs, warn } = this.#options
    const deadlineMs = clock.monotonic() + patienceMs
    for (let attempt = 1; ; attempt++) {
      try {
        return await request()
      } catch (error) {
        if (!(error instanceof OrbitError) || error.retry !== 'later' || clock.monotonic() > deadlineMs) throw error
        if (attempt === 1) warn(error)
      }
      await clock.sleep(second)
    }
  }
}

/**
 * Notices that a node's directory has gone back in time, as it does when a snapshot of its disk is put back. A counter
 * rises in the directory and then in the coordinator, so only an old copy can be behind. Spec: docs/formats/counter-v1.md
 *
 * Invariants:
 * 1. The coordinator gets only counts that are durable in the directory, and its count is never lowered.
 * 2. A directory that is behind stays so until the replicas of all workers are durably in doubt.
 * 3. Every write to a replica is followed by a raise. An idle node writes nothing.
 * 4. A raise that fails stops neither a start nor a write. It is tried again after the usual interval.
 * 5. Raises do not fill a coordinator that nobody compacts: they become rare once its history is long.
 */

import { hasCode, Mutex, second } from '@orbitkv/base'
import type { Coordinator, Metadata } from '@orbitkv/coordination'
import type { EpochStart } from '@orbitkv/engine'
import { type Fence, type Replica, readStateFile, restoreStateFile, writeStateFile } from '@orbitkv/replication'
import { voterNodes } from './client.ts'
import type { NodeOptions } from './options.ts'
import type { Workers } from './workers.ts'

/** How long a raise waits for further writes. The renewal that notices a write adds up to a second. */
const intervalMsMin = 4 * second
/** Every node's watch receives every raise, so a large cluster limits them to two a second in total. */
const intervalMsPerNode = 500
/** This many raises take about 50 MB of etcd's quota. With compaction every hour, it retains at most 7,200. */
const retainedRevisionsMax = 250_000
/** While the coordinator retains more revisions than that, only one of this many intervals ends with a raise. */
const intervalsPerSlowRaise = 200
const uncompactedText =
  'etcd keeps a long history, so an old copy of this node may go unnoticed; compact it automatically and often'

export interface CounterContext {
  /** The direct connection. */
  readonly coordinator: Coordinator
  readonly metadata: Metadata
  readonly workers: Workers
  /** This worker's replicas, by shard. */
  readonly replicas: ReadonlyMap<number, { readonly replica: Replica }>
  /** Opens this worker's replica of a shard, which it creates if need be. */
  readonly open: (shard: number) => Promise<void>
  /** The identity of the node's directory. */
  readonly directory: () => string
  readonly onError: (error: unknown) => void
}

export class DirectoryCounter {
  readonly #options: NodeOptions
  readonly #context: CounterContext
  readonly #path: string
  readonly #writes = new Mutex()
  /** The epochs of each log, which are costly to read, and its head at that time. */
  readonly #epochs = new WeakMap<object, { readonly head: number; readonly starts: readonly EpochStart[] }>()
  readonly #doubtAll: (records: ReadonlyMap<string, Fence>) => Promise<unknown>
  /** The directory's count. Only worker 0 has one, from `start` until `close`. */
  #count: number | undefined
  /** The workers' reports of writes that the count covers. Undefined if it must rise whatever they report. */
  #reportsCovered: number | undefined
  /** A sum that changes when this worker's replicas do. */
  #progress = 0
  /** When the next raise is due. Undefined while none is needed. */
  #dueMs: number | undefined
  /** Whether raises are rare, because the coordinator's history is long. */
  #isSlow = false
  #slowIntervals = 0
  #raising: Promise<unknown> | undefined

  constructor(options: NodeOptions, context: CounterContext) {
    this.#options = options
    this.#context = context
    this.#path = `${options.path}/counter.json`
    this.#doubtAll = context.workers.gather('doubt', async (records: ReadonlyMap<string, Fence>) => {
      // The copy may be older than a replica that the node has had since. The empty one that replaces it is an old copy too.
      for (const [name, record] of records) {
        const isMissing = context.workers.owns(Number(name)) && !context.replicas.has(Number(name))
        if (isMissing && voterNodes(record).includes(options.nodeId)) await context.open(Number(name))
      }
      for (const [shard, { replica }] of context.replicas) await replica.doubt(records.get(String(shard)))
    })
  }

  /** Worker 0 calls this once it holds the node's id, and before any replica answers its peers. */
  async start(): Promise<void> {
    this.#count = readCount(this.#options.storage.disk, this.#path)
    await this.#doubtIfBehind()
    await this.raise()
  }

  /** Every worker calls this at each renewal. */
  tick(isConnected: boolean): void {
    const { workers, replicas, metadata } = this.#context
    let progress = 0
    for (const { replica } of replicas.values()) progress += this.#writesOf(replica)
    const reports = workers.state.addWriteReports(Number(progress !== this.#progress))
    this.#progress = progress
    if (this.#count === undefined || (reports === this.#reportsCovered && this.#published === this.#count)) return
    const nowMs = this.#options.clock.monotonic()
    this.#dueMs ??= nowMs + Math.max(intervalMsMin, intervalMsPerNode * metadata.all('live').size)
    if (!isConnected || this.#raising !== undefined || (nowMs < this.#dueMs && !this.#isBehind)) return
    this.#dueMs = undefined
    const isSkipped = this.#isSlow && !this.#isBehind && ++this.#slowIntervals % intervalsPerSlowRaise !== 0
    const raised = isSkipped ? undefined : this.#update()
    this.#raising = Promise.all([raised, this.#checkHistory().catch(this.#context.onError)]).finally(() => {
      this.#raising = undefined
    })
  }

  async #checkHistory(): Promise<void> {
    const { coordinator, metadata } = this.#context
    const revision = metadata.completeRevision - retainedRevisionsMax
    const isSlow = revision > 0 && (await coordinator.retains?.(revision)) === true
    if (isSlow && !this.#isSlow) this.#options.report('warn', uncompactedText, {})
    this.#isSlow = isSlow
  }

  /** Raises the count even if nothing was written. It never rejects. */
  raise(): Promise<void> {
    return this.#update({ isForced: true })
  }

  /** Puts the file back, without which the directory would look like an old copy. */
  restoreState(): Promise<void> {
    return restoreStateFile(this.#options, this.#path, this.#writes, () =>
      this.#count ? [{ count: this.#count }, 1] : undefined,
    ).catch(this.#context.onError)
  }

  /** Resolves once the file is no longer being written. */
  close(): Promise<void> {
    return this.#writes.run(async () => {
      this.#count = undefined
    })
  }

  /** Leaves out the batch that begins each epoch, so that an election alone costs no raise. */
  #writesOf(replica: Replica): number {
    if (!replica.isHealthy) return 0
    const { log } = replica.store
    try {
      const known = this.#epochs.get(log)
      const isCurrent = known !== undefined && (known.head === log.head || known.starts.at(-1)?.epoch === replica.epoch)
      if (!isCurrent) this.#epochs.set(log, { head: log.head, starts: log.epochs() })
      return log.head - this.#epochs.get(log)!.starts.length
    } catch (error) {
      this.#context.onError(error)
      return 0
    }
  }

  get #published(): number {
    return this.#context.metadata.get('counters', this.#context.directory())?.count ?? 0
  }

  get #isBehind(): boolean {
    return this.#count !== undefined && this.#count < this.#published
  }

  #update({ isForced = false } = {}): Promise<void> {
    const { metadata, workers, directory, onError } = this.#context
    const update = async (): Promise<void> => {
      if (this.#count === undefined || metadata.get('nodes', this.#options.nodeId)?.state === 'removed') return
      // A virtual machine that is reverted together with its memory does not start again.
      await this.#doubtIfBehind()
      const stored = metadata.get('counters', directory())
      const reports = workers.state.addWriteReports(0)
      if (isForced || reports !== this.#reportsCovered) {
        this.#reportsCovered = undefined
        await this.#save(this.#count + 1)
        this.#reportsCovered = reports
      }
      await metadata.swap('counters', directory(), stored, { ...stored, count: this.#count })
    }
    return this.#writes.run(update).catch(onError)
  }

  async #doubtIfBehind(): Promise<void> {
    if (!this.#isBehind) return
    const { metadata } = this.#context
    await metadata.refresh()
    const fields = { count: this.#count ?? 0, expected: this.#published }
    this.#options.report(
      'warn',
      'the data directory is an old copy; its replicas are in doubt until they catch up',
      fields,
    )
    await this.#doubtAll(metadata.all('shards'))
    await this.#save(fields.expected + 1)
  }

  async #save(count: number): Promise<void> {
    await writeStateFile(this.#options.storage.disk, this.#path, { count })
    this.#count = count
  }
}

/** A missing or damaged file proves nothing about the directory's age, and so counts as 0. */
export function readCount(disk: NodeOptions['storage']['disk'], path: string): number {
  try {
    return readStateFile<{ count: number }>(disk, path)?.count ?? 0
  } catch (error) {
    if (!hasCode(error, 'replication.bad_state_file')) throw error
    return 0
  }
}

/**
 * The start of a new shard on one node: a copy of the parent's local replica that follows its committed log.
 *
 * Invariants: the copy is a prefix of the parent's log, and it passes a freeze only after that attempt has been
 * abandoned. A copy that has reported the position of a freeze therefore stays there while that attempt can still
 * succeed.
 *
 * The next split reuses the shard id of a cancelled one, and may have a different parent. So split.json records the
 * attempt for which the copy was started, and the copy of a cancelled attempt is neither extended nor reported. The
 * file also records the first slot, because a restored coordinator may issue the same attempt to another split.
 */

import type { SplitRecord } from '@orbitkv/coordination'
import {
  epochAt,
  type LogHead,
  type Replica,
  type ReplicaContext,
  readStateFile,
  replicationErrors,
  writeStateFile,
} from '@orbitkv/replication'
import { shareOfBacklog, UpkeepJob } from '@orbitkv/runtime'
import { readOwnership } from '@orbitkv/shard'
import { isCancelled } from '../admin/splits.ts'
import type { ClusterClient } from '../client.ts'
import { type CopyStep, chunkBytesMax, type SourceProtocol, sourceMethod } from './source.ts'

export const copyHeadMethod = 'copy-head'
export type CopyHeadRequest = Pick<SplitRecord, 'child' | 'attempt'>

/** A lagging copy paces itself only while it applies batches this many times faster than the parent adds them. */
const catchUpFactorMin = 2

export class SplitCopy {
  readonly #copy: Replica
  readonly #context: ReplicaContext
  readonly #client: ClusterClient
  readonly #markerPath: string
  /** The positions of the copy and of the parent when the copy began to follow the log. */
  #start: { readonly own: number; readonly parent: number } | undefined

  constructor(copy: Replica, context: ReplicaContext, client: ClusterClient) {
    this.#copy = copy
    this.#context = context
    this.#client = client
    this.#markerPath = `${context.path}/split.json`
  }

  get isCancelled(): boolean {
    const { config } = this.#client
    if (config.cancelledAttempt === undefined || this.#copy.epoch > 0) return false
    // The marker outlives a successful split, so a later cancellation would appear to include its attempt.
    if (config.slots.ranges.some(({ shard }) => shard === this.#context.shard)) return false
    const marker = this.#readMarker()
    return marker !== undefined && isCancelled(config, marker)
  }

  /** Answers only if this node knows the attempt. With an older record, it might still delete its copy. */
  head({ child, attempt }: CopyHeadRequest): LogHead | undefined {
    const { split } = this.#client.config
    const isKnown = split?.child === child && split.attempt === attempt
    return isKnown && !this.isCancelled && this.#isFor(split) ? this.#copy.copied() : undefined
  }

  /** Call before the replica is opened or extended. */
  async begin({ attempt, first }: SplitRecord): Promise<void> {
    const { disk } = this.#context.storage
    if (!disk.exists(this.#markerPath)) await writeStateFile(disk, this.#markerPath, { attempt, first })
  }

  async discard(): Promise<void> {
    await this.#copy.destroy()
    this.#context.report('info', 'deleted the copy of a cancelled split', {})
  }

  /** Takes one step, and returns false if there is nothing to do yet. A snapshot fails once `isWanted` is false. */
  async advance(split: SplitRecord, isWanted: () => boolean): Promise<boolean> {
    const { log, owner } = this.#copy.store
    if (!this.#isFor(split)) {
      // A copy that has reached its freeze is kept, because it may hold the only remaining data of those slots.
      if (this.#copy.epoch === 0 && readOwnership(owner)?.freeze?.child !== split.child) await this.discard()
      return false
    }
    const { head, committed } = log
    const position = { first: split.first, head, committed, epoch: epochAt(log.epochs(), head) }
    const step = await this.#ask(split.parent, 'next', position)
    if (step.kind === 'extend') return this.#extend(step)
    return step.kind === 'snapshot' && this.#seed(split.parent, isWanted)
  }

  #readMarker(): { readonly attempt: number; readonly first?: number } | undefined {
    return readStateFile(this.#context.storage.disk, this.#markerPath)
  }

  #isFor({ first }: SplitRecord): boolean {
    return (this.#readMarker()?.first ?? first) === first
  }

  /** Calls the parent's replica on this node. */
  #ask<Method extends keyof SourceProtocol>(
    parent: number,
    method: Method,
    ...parameters: Parameters<SourceProtocol[Method]>
  ): Promise<Awaited<ReturnType<SourceProtocol[Method]>>> {
    return this.#client.callShard(this.#context.node, parent, sourceMethod, [parent, method, ...parameters])
  }

  async #extend({ batches, limit, parentCommitted }: Extract<CopyStep, { kind: 'extend' }>): Promise<boolean> {
    const { log } = this.#copy.store
    const upkeep = new UpkeepJob(this.#context.clock)
    this.#start ??= { own: log.head, parent: parentCommitted }
    await this.#copy.extend(batches, limit ?? Number.POSITIVE_INFINITY)
    if ((batches?.length ?? 0) <= chunkBytesMax / 2) return false
    const isGaining = log.head - this.#start.own > catchUpFactorMin * (parentCommitted - this.#start.parent)
    if (isGaining && limit === undefined) await upkeep.rest()
    return true
  }

  async #seed(parent: number, isWanted: () => boolean): Promise<boolean> {
    this.#start = undefined
    this.#context.report('info', 'copying the parent shard', { bytes: await this.#ask(parent, 'begin') })
    await this.#copy.seed(this.#snapshot(parent, isWanted)).finally(() => this.#ask(parent, 'release'))
    return true
  }

  async *#snapshot(parent: number, isWanted: () => boolean): AsyncGenerator<Uint8Array> {
    const { throttle, shard } = this.#context
    const upkeep = throttle.newJob(shareOfBacklog(0))
    for (let chunk = await this.#ask(parent, 'chunk'); chunk !== undefined; chunk = await this.#ask(parent, 'chunk')) {
      await upkeep.rest(chunk.length)
      if (!isWanted()) throw replicationErrors.not_ready({ shard })
      yield chunk
    }
  }
}

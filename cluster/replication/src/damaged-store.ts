/** A replica's store while it is closed because of damage: what its log still holds, and its repair from peers (rule 7). */

import {
  type BatchCopy,
  copyBatch,
  findRecords,
  findSortedDamage,
  type LogSurvey,
  patchLog,
  patchSorted,
  type Remains,
  readBatches,
  runInSlices,
  type SortedDamage,
  type Steps,
  surveyLog,
} from '@orbitkv/log'
import type { Entry } from './core/epochs.ts'
import { nodeOf, type ReplicaId } from './core/quorum.ts'
import type { ReplicaContext } from './protocol.ts'

const sliceMs = 2

export function survey(context: ReplicaContext, path: string, scope: 'all' | 'tail'): Promise<LogSurvey> {
  return inSlices(context, surveyLog(context.storage.disk, path, scope))
}

async function inSlices<Result>({ clock }: ReplicaContext, steps: Steps<Result>): Promise<Result> {
  return (await runInSlices(steps, { clock, sliceMs }))!
}

interface Findings {
  readonly path: string
  readonly log: LogSurvey
  readonly reason: string
  /** A power cut may explain the damage. If so, the store opens once the end of its log is truncated. */
  readonly mayBeTorn: boolean
  /** No entry has a later epoch. */
  readonly epochMax: number
}

export class DamagedStore {
  readonly path: string
  readonly reason: string
  readonly mayBeTorn: boolean
  readonly #context: ReplicaContext
  /** The nodes whose files have been searched for what `#sortedDamage` lacks. */
  readonly #searched = new Set<string>()
  readonly #epochMax: number
  /** The last entry before a hole that no voter can fill and that is not known to have committed. */
  #usableEnd: Entry | undefined
  #isBeyondHelp = false
  #log: LogSurvey
  #sortedDamage: SortedDamage[] | undefined

  constructor(context: ReplicaContext, { path, log, reason, mayBeTorn, epochMax }: Findings) {
    this.path = path
    this.reason = reason
    this.mayBeTorn = mayBeTorn
    this.#epochMax = epochMax
    this.#context = context
    this.#log = log
  }

  /** How far a leader's log must reach, if every voter has answered. */
  get head(): Entry {
    return this.#usableEnd ?? this.#end
  }

  /** The last entry that the store has, or is known to have had. */
  get #end(): Entry {
    const { last, committed } = this.#log
    const position = Math.max(last.position, committed)
    return { epoch: last.epoch ?? (position > 0 ? this.#epochMax : 0), position }
  }

  get revision(): number {
    return this.#log.last.revision
  }

  /** Whether a segment without a header may hold batches after `head`, which a repair can still bring back. */
  get isEndHidden(): boolean {
    const gaps = this.#log.holes.find(({ next }) => next === undefined)?.gaps ?? []
    return !this.#isBeyondHelp && gaps.some(({ lostHeader, isBlank }) => lostHeader !== undefined && !isBlank)
  }

  /** Whether it has valid batches that a leader may lack. */
  get hasStrandedBatches(): boolean {
    return this.#usableEnd !== undefined
  }

  batch(position: number): BatchCopy | undefined {
    return copyBatch(this.#context.storage.disk, this.#log, position)
  }

  batches(position: number): Uint8Array | undefined {
    return readBatches(this.#context.storage.disk, this.#log, position, Number.POSITIVE_INFINITY)
  }

  records(wanted: readonly Remains[]): Promise<(Uint8Array | undefined)[]> {
    return inSlices(this.#context, findRecords(this.#context.storage.disk, this.path, wanted))
  }

  /** Restores compacted records from the files of these nodes. True if it has restored all that were damaged. */
  async patchSorted(nodes: readonly string[]): Promise<boolean> {
    const { storage, call, report } = this.#context
    const findDamage = (): Promise<SortedDamage[]> => inSlices(this.#context, findSortedDamage(storage.disk, this.path))
    for (const node of nodes.filter((one) => !this.#searched.has(one))) {
      this.#sortedDamage ??= await findDamage()
      if (this.#sortedDamage.length === 0) return false
      const records = await call(
        node,
        'records',
        this.#sortedDamage.map(({ seed, bytes }) => ({ seed, bytes })),
      )
      this.#searched.add(node)
      const count = await patchSorted(storage.disk, this.#sortedDamage, records)
      if (count === 0) continue
      report('info', 'patched compacted data', { records: count })
      this.#searched.clear()
      this.#sortedDamage = await findDamage()
      if (this.#sortedDamage.length === 0) return true
    }
    return false
  }

  /** Fills the holes in the log from these replicas. Returns `beyond-help` if all of them answered and holes remain. */
  async patchLog(replicas: readonly ReplicaId[]): Promise<'patched' | 'incomplete' | 'beyond-help'> {
    const { storage, call, node: self, report } = this.#context
    const others = replicas.filter((id) => nodeOf(id) !== self)
    const answering = new Set(others)
    const fetch = async (position: number): Promise<BatchCopy[]> => {
      const calls = Array.from(answering, (id) =>
        call(nodeOf(id), 'batch', position, id).catch(() => void answering.delete(id)),
      )
      return (await Promise.all(calls)).filter((copy) => copy !== undefined)
    }
    const count = await patchLog(storage.disk, this.#log, fetch)
    if (count > 0) {
      report('info', 'patched the log', { batches: count })
      this.#log = await survey(this.#context, this.path, 'all')
      const { holes, committed } = this.#log
      // Recovery may be able to truncate any damage that remains after the last committed batch.
      if (holes.every(({ after, next }) => next === undefined && after >= committed)) return 'patched'
    }
    if (count > 0 || answering.size < others.length) return 'incomplete'
    const { holes, committed } = this.#log
    const hole = holes.find(({ after, next }) => after >= committed && next !== undefined && next.position > after + 1)
    if (hole?.epoch !== undefined) this.#usableEnd = { epoch: hole.epoch, position: hole.after }
    this.#isBeyondHelp = true
    return 'beyond-help'
  }
}

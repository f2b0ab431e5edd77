/**
 * What the clients were told, and so what a cluster must hold.
 *
 * An acknowledged write is `kept`. Only a loss that is both announced and unavoidable (oracle.ts) makes it `doubtful`,
 * and the next audit then finds it kept or `gone`.
 * A write that is gone must not come back, except from a copy that is older than that finding.
 */

import type { SlotMap } from '@orbitkv/routing'
import type { Holdings, Receipt } from './workloads/workload.ts'

const lateWriteMsMax = 10_000

/** The checks of the life test. */
export type Check =
  | 'lost write'
  | 'needless loss'
  | 'repeated effect'
  | 'wrong backup'
  | 'reused position'
  | 'second primary'
  | 'no way back'

export class Violation extends Error {
  constructor(check: Check, detail: string) {
    super(`${check}: ${detail}`)
  }
}

export interface Write {
  readonly id: string
  readonly workload: string
  /** Empty for a workload with a shard of its own. */
  readonly slots: readonly number[]
  readonly sentAt: number
  /** A revision that includes the write, for each shard that has answered. */
  readonly revisions: Map<number, number>
  state: 'unanswered' | 'kept' | 'doubtful' | 'gone'
  receipt: Receipt | undefined
  /** When it became kept or gone. */
  since: number
  /** Whether one of its shards has gone back without the others. */
  mayBePartial: boolean
}

/** What a command has announced: that a shard continues from a copy at `revision`. */
export interface Loss {
  readonly shard: number
  readonly revision: number
  readonly slots: SlotMap
  /** Whether the shard goes back without the others. */
  readonly isAlone: boolean
  /** Set if the copy is a backup, which must show the state of this time or a later one. */
  readonly coveredAt?: number | undefined
}

export class Model {
  readonly writes: Write[] = []
  readonly #owners = new Map<string, string>()
  /** What a wrong audit is blamed on. */
  #suspect: Check = 'lost write'

  send(workload: string, slots: readonly number[], now: number): Write {
    const write: Write = {
      id: `w${this.writes.length + 1}`,
      workload,
      slots,
      sentAt: now,
      revisions: new Map(),
      state: 'unanswered',
      receipt: undefined,
      since: now,
      mayBePartial: false,
    }
    this.writes.push(write)
    return write
  }

  acknowledge(write: Write, receipt: Receipt, now: number): void {
    write.receipt = receipt
    if (write.state === 'unanswered') this.#settle(write, 'kept', now)
    for (const position of receipt.positions) {
      const owner = this.#owners.get(position)
      if (owner !== undefined) throw new Violation('reused position', `${position} went to ${owner} and ${write.id}`)
      this.#owners.set(position, write.id)
    }
  }

  loseAfter({ shard, revision, slots, isAlone, coveredAt = 0 }: Loss): void {
    for (const write of this.writes) {
      const isOwner = write.slots.some((slot) => slots.shardOfSlot(slot) === shard)
      if (!isOwner && !write.revisions.has(shard)) continue
      // A shard that was split off continues the revisions of its parent.
      const reached = write.revisions.get(shard) ?? Math.max(0, ...write.revisions.values())
      if (write.state === 'kept' && reached > 0 && reached <= revision) continue
      if (write.since < coveredAt && write.state !== 'unanswered') continue
      write.state = 'doubtful'
      write.mayBePartial ||= isAlone
    }
  }

  /** The cluster was restored from backups that cover all up to `coveredAt`, and leave out all after `cutAt`. */
  restore(coveredAt: number, cutAt: number): void {
    this.#suspect = 'wrong backup'
    for (const write of this.writes) {
      if (write.sentAt > cutAt) this.#settle(write, 'gone', write.sentAt)
      else if (write.since >= coveredAt || write.state === 'unanswered') write.state = 'doubtful'
    }
  }

  /** Compares what the cluster holds, by workload, with the model. `revisions` are those of the shards after the read. */
  audit(found: ReadonlyMap<string, Holdings>, revisionsOf: (write: Write) => [number, number][], now: number): void {
    for (const write of this.writes) {
      const held = found.get(write.workload)!.get(write.id)
      const problem = problemOf(write, held)
      if (problem !== undefined) throw new Violation(this.#suspect, `${describe(write)} ${problem}`)
      if (held === 'whole' && write.state !== 'kept') {
        this.#settle(write, 'kept', now)
        for (const [shard, revision] of revisionsOf(write)) write.revisions.set(shard, revision)
      } else if (held === undefined && write.state === 'doubtful' && !mayStillRun(write, now))
        this.#settle(write, 'gone', now)
    }
    this.#suspect = 'lost write'
  }

  #settle(write: Write, state: 'kept' | 'gone', now: number): void {
    write.state = state
    write.since = now
  }
}

/** A write that got no answer during a recovery may still be waiting for a shard, and then runs in the new history. */
function mayStillRun({ receipt, mayBePartial, sentAt }: Write, now: number): boolean {
  return receipt === undefined && mayBePartial && now - sentAt < lateWriteMsMax
}

function problemOf({ state, mayBePartial }: Write, held: 'whole' | 'part' | undefined): string | undefined {
  if (state === 'kept' && held !== 'whole') return 'is missing'
  if (state === 'gone' && held !== undefined) return 'is back from an abandoned history'
  return held === 'part' && !mayBePartial ? 'is half applied' : undefined
}

export function describe({ workload, id, revisions }: Write): string {
  const places = Array.from(revisions, ([shard, revision]) => `revision ${revision} of shard ${shard}`)
  return `${workload} ${id} (${places.join(', ') || 'unanswered'})`
}

/** What a service supplies to take part in transactions, and the messages between shards. */

import type { Change } from '@orbitkv/engine'
import type { Acknowledgement, Reply } from '@orbitkv/routing'
import type { LockedKeys, LockedSlots } from '@orbitkv/shard'

export const serviceName = 'transactions'

/** What one shard does in a transaction. `work` is plain data, which is stored until the transaction ends. */
export interface Part<Work = unknown> {
  readonly slots: LockedSlots
  /** If given, the part locks only these keys in its slots. */
  readonly keys?: LockedKeys | undefined
  /** With `all`: the shard's last slot in the coordinator's slot map. The shard must still own that slot. */
  readonly lastSlot?: number
  readonly work: Work
}

export interface Vote<Value = unknown> {
  readonly canCommit: boolean
  readonly value: Value
  /** The vote depends on a time that the shard's log has not reached, so a check must become a part. */
  readonly mustLog?: boolean
  /** The shard adds this if the part has waited for a lock. */
  readonly hasWaited?: boolean
  /**
   * Replaces the part's work from now on. Locks keep no key from expiring, so a vote adds whatever `apply` could not read
   * again. It stays on the voter's shard.
   */
  readonly work?: unknown
}

/**
 * A service implements this. Both methods run under the part's locks, possibly on different leaders. After a miss they
 * run again, and so does `Plan.decide`.
 */
export interface Participant<Work = unknown, Value = unknown, Result = unknown> {
  /** Must write nothing, and must refuse or throw for anything that would make `apply` fail permanently. */
  vote(work: Work): Vote<Value>
  /** Writes the work and `records` as one batch. If it throws with nothing written, it is called again later. */
  apply(work: Work, records: readonly Change[]): Result
}

export interface Decision<Value> {
  /** The other shards apply their parts only after this has resolved. It must not reject. */
  readonly announced?: Promise<void>
  readonly isCommitted: boolean
  readonly value: Value
}

/**
 * Adds a part's slots to the transaction's locks, and returns the shard's vote on its work without logging anything.
 * Resolves to undefined if another transaction has one of the slots, since waiting out of order could deadlock.
 */
export type Ask<Work, Value> = (shard: number, part: Part<Work>) => Promise<Vote<Value> | undefined>

export interface Plan<Work, VoteValue, Value> {
  /** The name of the service that is the `Participant` on every shard. */
  readonly service: string
  /** By shard, the coordinator's included. */
  readonly parts: ReadonlyMap<number, Part<Work>>
  /**
   * Work that only reads, on shards without a part. It votes once all parts are held, and neither keeps a lock nor logs
   * anything. That suffices if every transaction that could change the vote checks for one of this one's locks in the same
   * way: of two such transactions, at least one meets the other. A check that meets a lock becomes a part.
   */
  readonly checks?: ReadonlyMap<number, Part<Work>>
  /** The mutations and conditions of all parts and checks together, if the service counts them. */
  readonly itemCount?: number
  readonly acknowledgement: Acknowledgement
  /** How long the caller waits. A transaction that has to queue for most of that time is refused. Default: no limit. */
  readonly timeoutMs?: number | undefined
  /** From `ticketFor`, on the worker where the request has arrived. */
  readonly ticket?: string | undefined
  /** With this, a withdrawal does not end the transaction. It is called if the transaction still waits for a place. */
  readonly onWithdrawn?: () => void
  /**
   * For work that depends on what other shards hold. It runs once the slots of `parts` are locked, and
   * returns the work to prepare instead, by shard. A shard that it leaves out was only read, and logs nothing.
   */
  explore?(ask: Ask<Work, VoteValue>): Promise<ReadonlyMap<number, Work>>
  /**
   * Runs on the coordinator instead of `apply`. If a shard refused, its vote is the last and `records` is undefined. To
   * commit, this method must write `records` in the same batch as `own`, which is its work as its vote has left it.
   */
  decide(votes: readonly Vote<VoteValue>[], records: readonly Change[] | undefined, own: Work): Decision<Value>
}

export interface Outcome<Value, Result> extends Decision<Value> {
  /** What `apply` returned on the other shards; undefined where a reply was lost. Empty after an abort. */
  readonly results: ReadonlyMap<number, Reply<Result | undefined>>
}

export interface Prepare extends Part {
  readonly kind: 'prepare'
  readonly id: string
  readonly coordinator: number
  readonly service: string
  /** Whether the transaction has reserved slots here. The message fails if a change of leader has dropped them. */
  readonly isReserved?: boolean
  /** If false, the reply is undefined when a lock is taken. Default: true. */
  readonly mayWait?: boolean
  /** How often the transaction has given up parts. This part replaces that of an earlier round. */
  readonly round?: number
}

/** Locks slots in memory only, and returns a vote if `work` is defined. */
export interface Reserve extends Omit<Prepare, 'kind'> {
  readonly kind: 'reserve'
  readonly mayWait: boolean
}

/** Returns a vote, or undefined if the part's locks are taken or the vote must be logged. */
export interface Check extends Part {
  readonly kind: 'check'
  readonly service: string
}

export type Message =
  | Prepare
  | Reserve
  | Check
  /** `revision` is that of the decision. */
  | { readonly kind: 'commit'; readonly id: string; readonly revision: number }
  | { readonly kind: 'abort'; readonly id: string }
  /** Gives up a part of this round or an earlier one. The transaction goes on. */
  | { readonly kind: 'release'; readonly id: string; readonly round: number }
  /** To a coordinator, which returns the ids that will never commit. */
  | { readonly kind: 'inquire'; readonly ids: readonly string[] }
  /** To a coordinator: the caller of this transaction has gone. */
  | { readonly kind: 'withdraw'; readonly ticket: string }

/** The reply to `prepare`, `check` and `commit`. `revision` includes what the step wrote. */
export interface Step<Value> {
  readonly value: Value
  readonly revision: number
}

/**
 * The way of every request through a shard. The shard host takes it for each call, and Redis for each run of commands.
 *
 * 1. Admit: the role and the slots are checked.
 * 2. Load: what the request touches is brought into memory.
 * 3. Run: the request executes synchronously, on the latest state.
 * 4. Hold: the reply waits until what the request saw has committed. See docs/decisions/committed-reads.md.
 *
 * Invariant: no reply, an error included, shows anything that a crash or a new leader could take back.
 */

import type { AckLevel, CommittedReads, Durability, Owner } from '@orbitkv/store'

/** Where the time of a request went, in milliseconds. */
export class StepTimes {
  /** Behind an earlier request that it must follow, or waiting for a lock. */
  queuedMs = 0
  loadingMs = 0
  runningMs = 0
  committingMs = 0
}

/** The part of a store that holds replies. Without `CommittedReads`, every reply waits for a commit. */
export type Committer = Pick<Owner, 'settle' | 'settled'> & Partial<CommittedReads>

/**
 * What a reply waits for: a commit at that level, or with `current` only the certainty that no other replica is ahead.
 */
export type Hold = AckLevel | 'current'

/** Taken before a request or a run of commands executes, and passed to `holdOf` afterwards. */
export function markOf(owner: Committer): number {
  return owner.uncommittedAccesses ?? Number.NaN
}

/** `isRead` says that what ran since `mark` wrote nothing, and was answered from the store alone. */
export function holdOf(owner: Committer, mark: number, isRead: boolean, level: AckLevel = 'quorum'): Hold {
  return isRead && owner.uncommittedAccesses === mark ? 'current' : level
}

/** Whether a reply may leave at once. Ask after the request has run, since a lease may end at any time. */
export function mayLeave(owner: Committer, hold: Hold): boolean {
  return owner.settled || (hold === 'current' && owner.isCurrent === true)
}

/**
 * Calls `done` once a reply may leave, possibly before returning, or with the error for which it must never be sent.
 * Without a lease, a quorum confirms that this replica still leads.
 */
export function release(owner: Committer, hold: Hold, done: (error?: Error) => void, durability?: Durability): void {
  if (mayLeave(owner, hold)) {
    done()
    return
  }
  try {
    owner.settle(done, durability, hold === 'current' ? 'quorum' : hold)
  } catch (error) {
    done(error instanceof Error ? error : new Error(String(error)))
  }
}

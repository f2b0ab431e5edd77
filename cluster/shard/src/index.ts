/** The shard host and the contract of the services that run on it. */

export { attempts } from '@orbitkv/engine'
export { type BackedUp, backupProblem, backupServiceName, restorableUpTo, unarchivedLogName } from './backed-up.ts'
export { hostStore, ShardHost } from './host.ts'
export { type LoadReport, loadWindowMs } from './load.ts'
export { type LockedKeys, type LockedSlots, SlotLocks, type Unlock } from './locks.ts'
export { type LongPollOptions, LongPolls, longPollsMax } from './long-polls.ts'
export {
  type Freeze,
  foreignSlotDeletes,
  type Ownership,
  ownershipChange,
  ownershipKeyspace,
  readOwnership,
  slotKeyspacesOf,
} from './ownership.ts'
export type * from './service.ts'
export { hasLostRevision, historiesOf, unknownRevision } from './session.ts'
export { admits, type Committer, type Hold, holdOf, loadAndRun, markOf, release, runInBackground } from './steps.ts'
export { findSlot, sweepKeys } from './sweep.ts'

/** Two-phase commit across shards, snapshots of all shards, and consistent cuts for backups and replicas. */

export { hasRoomForTransactions, ticketFor } from './admission.ts'
export { abortUndecided } from './cut.ts'
export type { Ask, Decision, Outcome, Part, Participant, Plan, Vote } from './protocol.ts'
export { dependenciesOf, dependencyOf, preparedKeyspace, readDecisions, readPrepared } from './records.ts'
export { checkSize, coordinate, transactionService } from './service.ts'
export type { SlotRevisions } from './snapshots/messages.ts'
export { wholeStateBefore } from './snapshots/past.ts'
export { wholeStateNow } from './snapshots/present.ts'

/** The part of the typed layer that the client loads on first use: transactions, indexes, counts, pages and merges. */

export { indexErrors } from '../index-errors.ts'
export { RetryQueues } from '../transactions/retry-queues.ts'
export { RunningReads } from '../transactions/running-reads.ts'
export * from '../transactions/write-order.ts'
export * from './declared-index.ts'
export * from './entry-check.ts'
export { sampledRecords } from './limits.ts'
export * from './listing.ts'
export { merged } from './merged.ts'
export * from './plain-copy.ts'

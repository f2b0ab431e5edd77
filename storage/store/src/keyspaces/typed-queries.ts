/** The part of the typed layer that the client loads on first use: indexes, counts, pages and merges. */

export { indexErrors } from '../index-errors.ts'
export * from '../transactions/write-order.ts'
export * from './declared-index.ts'
export * from './entry-check.ts'
export { sampledRecords } from './limits.ts'
export * from './listing.ts'
export { merged } from './merged.ts'
export * from './plain-copy.ts'

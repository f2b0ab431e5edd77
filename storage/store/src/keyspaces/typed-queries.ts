/** The part of the typed layer that the client loads on first use: indexes, counts and pages. */

export { storeErrors } from '../errors.ts'
export * from './declared-index.ts'
export * from './listing.ts'

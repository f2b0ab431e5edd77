/** The part of the client that is loaded on first use: transactions, ranges, indexes, counts, `clear`, merges and histories. */

// Without these imports, esbuild divides the rest of the client among its chunks, which costs several hundred compressed bytes.
// biome-ignore lint/suspicious/noImportCycles: the client has loaded before it imports this module.
import '../client.ts'
import '../node-http.ts'
import '../web-platform.ts'

export { sumOf, withDefaults } from '@orbitkv/store/typed-queries'
export { history } from './history.ts'
export { increment } from './increments.ts'
export { IndexReader } from './index-reader.ts'
export { writeIndexed, writeOne } from './indexed-write.ts'
export { clear, count, page } from './listing.ts'
export { merge } from './merges.ts'
export { scan, slotOfRange } from './ranges.ts'
export { indexesOf } from './remote-indexes.ts'
export { takeWholeSnapshot } from './snapshots.ts'
export { sendAcross } from './spanning-writes.ts'
export { migrate, passing } from './stored-records.ts'
export { transact } from './transaction.ts'
export { rangeIn } from './transaction-ranges.ts'
export { keyspaceIn } from './typed-writes.ts'

export interface LoadQueries {
  (): Promise<typeof import('./index.ts')>
  /** This module, once it has been loaded. */
  loaded?: typeof import('./index.ts')
}

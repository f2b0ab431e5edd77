/** The part of the client that is loaded on first use: indexes, counts, pages, `clear`, histories, and ranges over own writes. */

// Without this import, esbuild divides the rest of the client into two chunks, which costs several hundred compressed bytes.
// biome-ignore lint/suspicious/noImportCycles: the client has loaded before it imports this module.
import '../client.ts'

export { history } from './history.ts'
export { IndexReader } from './index-reader.ts'
export { writeIndexed, writeOne } from './indexed-write.ts'
export { clear, count, page } from './listing.ts'
export { withOwnWrites } from './own-writes.ts'
export { indexesOf } from './remote-indexes.ts'

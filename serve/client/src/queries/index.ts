/** The part of the client that is loaded on first use: indexes, counts, pages, `clear`, and ranges over own writes. */

export { IndexReader } from './index-reader.ts'
export { writeIndexed, writeOne } from './indexed-write.ts'
export { clear, count, page } from './listing.ts'
export { withOwnWrites } from './own-writes.ts'
export { indexesOf } from './remote-indexes.ts'

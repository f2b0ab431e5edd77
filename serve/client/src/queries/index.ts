/** The part of the client that is loaded on first use: indexes, counts, pages and `clear`. */

export { IndexReader } from './index-reader.ts'
export { writeIndexed, writeOne } from './indexed-write.ts'
export { clear, count, page } from './listing.ts'
export { indexesOf } from './remote-indexes.ts'

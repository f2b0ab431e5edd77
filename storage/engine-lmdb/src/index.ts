/** The btree backend's table. */

export { lmdbTable, loadLmdb } from './table.ts'

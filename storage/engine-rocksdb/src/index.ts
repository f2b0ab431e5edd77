/** The rocksdb backend's table. */

export { rocksdbConfig } from './config.ts'
export { loadRocksdb } from './database.ts'
export { rocksdbTable } from './table.ts'

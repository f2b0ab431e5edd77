/** The rocksdb backend's table. */

export { type RocksdbConfig, rocksdbConfig } from './config.ts'
export { loadRocksdb, rocksdbTable } from './table.ts'

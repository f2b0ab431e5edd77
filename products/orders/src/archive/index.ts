/** The built-in archives. */

export type { Archive, ArchiveBatch } from './archive.ts'
export { assertClickHouseOptions, type ClickHouseOptions } from './clickhouse.ts'
export { directoryFiles } from './directory.ts'
export { parquetArchive } from './parquet.ts'
export { type Recall, recallFrom, repairParquetArchive } from './parquet-repair.ts'
export { clickHouseArchive, parquetArchiveAt } from './thread.ts'

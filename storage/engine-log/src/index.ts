/** The log engine's entry points and settings. The engine implements the contract of @orbitkv/engine. */

export type { Lost, RepairReport } from '@orbitkv/log'
export {
  decodeSegment,
  decodeShipped,
  FileCheck,
  type FileFault,
  installSnapshot,
  type RestoredState,
  type RestoreStoreOptions,
  restoreStore,
  storeFilePath,
} from '@orbitkv/log'
export { type LogConfig, logConfig, logRelations } from './config.ts'
export { indexBudgetBytes } from './memory/memory.ts'
export { type OpenLogOptions, openLogEngine } from './open.ts'
export { LearnedIndex } from './ordered/learned-index.ts'
export { PointIndex, type PointKeys } from './point/point-index.ts'
export type { RepairOptions } from './recovery/repair.ts'
export { exportStore } from './replication/export-store.ts'

/** Loaded on first use, because few programs repair a store. */
export const repairStore: typeof import('./recovery/repair.ts').repairStore = async (...args) =>
  (await import('./recovery/repair.ts')).repairStore(...args)

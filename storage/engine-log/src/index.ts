/** The log engine's entry points and settings. The engine implements the contract of @orbitkv/engine. */

export { type LogConfig, logConfig } from './config.ts'
export { indexBudgetBytes } from './memory/memory.ts'
export { type OpenLogOptions, openLogEngine } from './open.ts'
export type { RepairOptions } from './recovery/repair.ts'

/** Loaded on first use, because few programs repair a store. */
export const repairStore: typeof import('./recovery/repair.ts').repairStore = async (...args) =>
  (await import('./recovery/repair.ts')).repairStore(...args)

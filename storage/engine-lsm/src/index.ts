/** The LSM tree: an implementation of `Table` from @orbitkv/engine, and its settings. */

export { type LsmSizes, lsmConfig } from './config.ts'
export { lsmTable } from './open.ts'

/** The table engine, and what implementations of a table share. */

export { importTableStore } from './import.ts'
export { loadLibrary, tableError } from './library.ts'
export { withLongKeys } from './long-keys.ts'
export { openTableEngine } from './open.ts'
export { readOnlyTable } from './read-only.ts'
export { salvageTableStore } from './repair.ts'
export { UnwrittenChanges } from './unwritten-table.ts'

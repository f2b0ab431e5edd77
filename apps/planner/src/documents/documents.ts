/** The published estimates (see claim.ts) that the presets reproduce. */

import type { ClaimTable } from './claim.ts'
import { kvTables } from './kv.ts'
import { orbitTables } from './orbit.ts'

export interface SourceDocument {
  /** The preset's file name, without the extension. */
  readonly preset: string
  readonly tables: readonly ClaimTable[]
}

export const sourceDocuments: readonly SourceDocument[] = [
  { preset: 'orbit-1pb', tables: orbitTables },
  { preset: 'kv-100b-ops', tables: kvTables },
]

/**
 * A keyspace as the console and the terminal know it: from its stored record, without the application's definition. Nothing
 * here may import Node modules.
 */

import type { IndexIdentity } from './declared-index.ts'
import type { KeyspaceRecord } from './directory.ts'

export interface StoredIndex extends IndexIdentity {
  readonly isBuilt: boolean
  /** The number of records that its build has passed. */
  readonly scanned?: number
  /** What has stopped its build. */
  readonly failure?: string
}

export interface StoredKeyspace extends Omit<KeyspaceRecord, 'id'> {
  readonly records: number
  /** An estimate of the size of its keys and values. */
  readonly bytes: number
  readonly indexes: StoredIndex[]
}

/** A digest of one revision's data, for comparing replicas whose files differ. Spec: docs/formats/replica-v1.md */

import type { State } from '@orbitkv/engine'
import { isInternalKeyspace } from '../keyspaces.ts'

/**
 * Returns the SHA-256 of all records at revision `at`, except the store's own bookkeeping. The caller must keep that
 * revision pinned.
 */
export async function contentHash(state: State, at: number): Promise<string> {
  const hash = process.getBuiltinModule('node:crypto').createHash('sha256')
  for (const keyspace of state.keyspaces()) {
    // Skip internal keyspaces: they can change without a new revision.
    if (isInternalKeyspace(keyspace)) continue
    for await (const record of state.rangeAsync(keyspace, { at })) {
      const { bytes, keyStart, keyBytes, valueStart, valueBytes } = record
      const { revision, createRevision, version, expiresAt, lease, tag } = record
      hash.update(
        Float64Array.of(keyspace, keyBytes, valueBytes, revision, createRevision, version, expiresAt, lease, tag),
      )
      hash.update(bytes.subarray(keyStart, keyStart + keyBytes))
      hash.update(bytes.subarray(valueStart, valueStart + valueBytes))
    }
  }
  return hash.digest('hex')
}

/**
 * Conditional writes: a key must be at a given revision, or absent. Conditions are checked against the latest state,
 * including uncommitted writes.
 */

import type { OrbitError } from '@orbitkv/base'
import { type Change, type Engine, latest } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import type { PutOptions } from '../types.ts'

/** The revision that a write requires of its key: 0 for absent, or undefined if the write is unconditional. */
export function expectedRevision(options: Pick<PutOptions, 'ifRevision' | 'ifAbsent'>): number | undefined {
  const { ifRevision, ifAbsent } = options
  if (ifAbsent !== undefined && typeof ifAbsent !== 'boolean') {
    throw storeErrors.bad_argument({ name: 'ifAbsent', expected: 'true or false', found: String(ifAbsent) })
  }
  if (ifRevision === undefined) return ifAbsent === true ? 0 : undefined
  const expected = 'a non-negative integer, and 0 if ifAbsent is set'
  if (!Number.isInteger(ifRevision) || ifRevision < 0 || (ifAbsent === true && ifRevision !== 0)) {
    throw storeErrors.bad_argument({ name: 'ifRevision', expected, found: String(ifRevision) })
  }
  return ifRevision
}

/** Returns a `store.conflict` error if the change's key is not at the expected revision. */
export function conflictAt(
  engine: Engine,
  { keyspace, key, keyStart, keyEnd }: Change,
  expected: number,
  now: number,
): OrbitError | undefined {
  const record = engine.get(keyspace, key, keyStart, keyEnd, latest)
  const isLive = record !== undefined && (record.expiresAt === 0 || record.expiresAt > now)
  const found = isLive ? record.revision : 0
  return found === expected ? undefined : storeErrors.conflict({ found, expected })
}

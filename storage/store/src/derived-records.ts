/**
 * Brings the records that a store derives from its keys back in step with them, after a repair has lost some of either.
 *
 * - Each expiry and lease gets its entry again.
 * - Each index is emptied and marked as unbuilt. The store rebuilds one of fields, and the next program to declare another builds that.
 * - A keyspace whose directory record is lost gets a name by which its keys can be exported.
 */

import { type Change, copyKey, deleteRangeChange, type Engine, latest, putChange } from '@orbitkv/engine'
import { expiryKey } from './expiry-index.ts'
import { indexChange, keyspaceChange, readDirectory } from './keyspaces/directory.ts'
import { expiryKeyspace, leasedKeyspace, namedKeyspaceMin } from './keyspaces.ts'
import { leasedKey } from './leases/lease-records.ts'

export interface DerivedReport {
  readonly indexesToRebuild: readonly { readonly keyspace: string; readonly index: string }[]
  readonly keyspacesRenamed: readonly string[]
}

const noBytes = new Uint8Array(0)
const recordsPerBatch = 512

export async function resetDerivedRecords(engine: Engine): Promise<DerivedReport> {
  const append = async (changes: readonly Change[]): Promise<void> => {
    if (changes.length === 0) return
    engine.append({ changes, revision: engine.appendedRevision + 1, time: engine.appendedTime })
    engine.publish(await engine.sync())
  }
  const { keyspaces, indexes, dropped } = readDirectory(engine, latest)
  const known = new Set([...keyspaces, ...indexes, ...dropped].map(({ id }) => id))
  const renamed = engine
    .keyspaces()
    .filter((id) => id >= namedKeyspaceMin && !known.has(id) && engine.count(id, {}) > 0)
    .map((id) => ({ id, name: `lost-${id}`, keyCodec: 'bytes' }))
  await append(renamed.map(keyspaceChange))
  const indexesToRebuild: DerivedReport['indexesToRebuild'][number][] = []
  for (const { builtAt: _builtAt, cursor: _cursor, filledTo: _filledTo, scanned: _scanned, ...index } of indexes) {
    const keyspace = keyspaces.find(({ id }) => id === index.of)?.name
    if (keyspace !== undefined && index.fields === undefined) indexesToRebuild.push({ keyspace, index: index.name })
    const record = keyspace === undefined ? { ...index, isDropped: true } : index
    await append([indexChange(record), deleteRangeChange(index.id, noBytes)])
  }
  for (const keyspace of engine.keyspaces()) {
    for (const changes of missingEntries(engine, keyspace)) await append(changes)
  }
  return { indexesToRebuild, keyspacesRenamed: renamed.map(({ name }) => name) }
}

/** Yields the puts of the expiry and lease entries that a keyspace's records lack, for one slice of them at a time. */
function* missingEntries(engine: Engine, keyspace: number): Generator<Change[]> {
  let last: Uint8Array | undefined
  do {
    const entries: Change[] = []
    const range = { ...(last && { gt: last }), limit: recordsPerBatch, at: latest }
    last = undefined
    for (const record of engine.range(keyspace, range)) {
      last = copyKey(record)
      const { expiresAt, lease } = record
      if (expiresAt > 0) entries.push(putChange(expiryKeyspace, expiryKey(expiresAt, keyspace, last), noBytes))
      if (lease > 0) entries.push(putChange(leasedKeyspace, leasedKey(lease, keyspace, last), noBytes))
    }
    yield entries.filter(({ keyspace, key }) => engine.get(keyspace, key, 0, key.length, latest) === undefined)
  } while (last !== undefined)
}

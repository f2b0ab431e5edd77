/** Reports a write that a unique index has refused. */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { isAllNull, notUnique } from '@orbitkv/store/typed-queries'
import type { PackedOutcome } from '@orbitkv/wire'
import { type AtomicWrite, sendAlone } from '../atomic-write.ts'
import { bytesFrom, decodeBytes, toBase64 } from '../encoding.ts'
import type { Remote } from '../reader.ts'
import type { WriteOptions } from '../types.ts'
import { asServerError, indexesOf } from './remote-indexes.ts'

/** A duplicate may be due to an outdated read, which a later shard would have reported. That conflict takes precedence. */
export async function findConflict(
  remote: Remote,
  write: AtomicWrite,
  options: WriteOptions,
  error: unknown,
): Promise<PackedOutcome> {
  if (!hasCode(error, 'store.not_unique')) throw error
  // The shard has checked the one condition of a merge that follows another, and the client does not know its revision.
  if (write.conditions.length > 0 && write.intent !== 'next merge') {
    const checked = await sendAlone(remote, { ...write, intent: 'batch', operations: [] }, options)
    if (checked.failedCondition >= 0) return checked
  }
  throw await withKeys(remote, write, error as OrbitError).catch(() => error)
}

/** Names the records of a duplicate as the embedded store does. The server cannot, because it has no key codec. */
async function withKeys(remote: Remote, { operations }: AtomicWrite, error: OrbitError): Promise<Error> {
  const { keyspace, index: name, claimed, claimant, other } = error.details as Record<string, string>
  if (claimed === undefined) return error
  const indexes = indexesOf(remote.declarations.get(keyspace)!)
  const index = indexes.named(name)
  const key = index.formatKey(decodeBytes({ base64: claimant }))
  const written = operations
    .filter((one) => one.op === 'put' && one.keyspace?.name === keyspace)
    .filter((one) => index.keysOf(bytesFrom(one.key), bytesFrom(one.value)).map(toBase64).includes(claimed))
    .map((one) => index.formatKey(bytesFrom(one.key)))
  const indexKey = decodeBytes({ base64: claimed })
  const holders = [...written, ...(await indexes.holdersOf(index, indexKey)), other]
  const details = { keyspace, index: name, key, other: holders.find((one) => one !== key) }
  const named = asServerError(409, notUnique(details, isAllNull(indexKey)))
  // Programs compare `details.key` with their key, so it keeps the server's form, which has no quotes.
  Object.assign(named.details, { key: error.details.key })
  return named
}

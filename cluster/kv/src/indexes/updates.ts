/**
 * Checks the index entries that a client sends with a write, and the claims that keep a unique index unique.
 *
 * A client sends only index keys, and the store appends the record's own key to each. A user can therefore change no
 * entries but those of a record that it may write.
 */

import { shortText } from '@orbitkv/base/text'
import { toBase64, toLatin1 } from '@orbitkv/bytes/portable'
import { engineErrors } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { entriesWith, entryBytesMax, isSameIndex, keysWithout, type ShardOwner, storeErrors } from '@orbitkv/store'
import { kvErrors } from '../errors.ts'
import { checkCreatable } from '../keyspaces.ts'
import type { Claim, Keyed, Mutation } from '../messages.ts'
import { findRecord } from '../reads.ts'
import { findIndex, indexesOf, outdated, validEntries } from './entries.ts'

/** The keys of each write that has claims, by `nameOf`. */
const writtenKeys = new WeakMap<readonly Mutation[], ReadonlySet<string>>()

/** Throws unless the mutation can be applied, together with all its index entries. */
export function checkWritable(owner: ShardOwner, mutation: Mutation): void {
  const { keyspace, key, indexed } = mutation
  if (keyspace === undefined) return
  checkCreatable(owner, keyspace)
  for (const { record } of indexesOf(owner, keyspace)) {
    const details = { keyspace: keyspace.name, index: record.name }
    if (indexed === undefined) throw kvErrors.keyspace_indexed(details)
    if (!indexed.updates.some(({ name }) => name === record.name)) throw storeErrors.index_undeclared(details)
  }
  if (indexed === undefined) return
  for (const update of indexed.updates) {
    const index = findIndex(owner, keyspace, update)
    if (!isSameIndex(index.record, update)) throw outdated(index)
    for (const indexKey of [...update.before, ...update.after]) {
      const bytes = indexKey.length + 1 + key.length
      if (bytes > entryBytesMax) throw engineErrors.key_too_large({ bytes, max: entryBytesMax })
    }
  }
  if ((findRecord(owner, mutation)?.revision ?? 0) !== indexed.replaces) {
    throw kvErrors.stale_entries({ keyspace: keyspace.name, key: Buffer.from(key).toString('base64') })
  }
}

/** The claims of a write, one for each key that it adds to a unique index. Throws if two of its own records collide. */
export function claimsOf(mutations: readonly Mutation[]): Claim[] {
  const claims: Claim[] = []
  const holders = new Map<string, boolean>()
  for (const { op, keyspace, key, indexed } of lastPerKey(mutations.filter((one) => one.indexed !== undefined))) {
    if (op !== 'put' || keyspace === undefined) continue
    for (const { name, version, before, after } of indexed!.updates.filter(({ unique }) => unique)) {
      const added = new Set(indexed!.replaces === 0 ? after : keysWithout(after, before))
      for (const claimed of after) {
        const claim = { keyspace, index: { name, version, isPartial: true }, claimed, claimant: key }
        const id = JSON.stringify([keyspace.name, name, toLatin1(claimed)])
        const isAdded = added.has(claimed)
        if (holders.has(id) && (isAdded || holders.get(id))) throw notUnique(claim)
        holders.set(id, isAdded)
        if (isAdded) claims.push(claim)
      }
    }
  }
  return claims
}

/** Whether a claim holds on this shard. `claimsOf` has compared the write's own records with each other. */
export function isUnclaimed(shard: Shard, claim: Claim, mutations: readonly Mutation[]): boolean {
  for (const { key } of validEntries(shard, { ...claim, range: entriesWith(claim.claimed) }, 2)) {
    const written = writtenKeys.get(mutations) ?? new Set(mutations.map(nameOf))
    writtenKeys.set(mutations, written)
    if (!written.has(nameOf({ keyspace: claim.keyspace, key }))) return false
  }
  return true
}

/**
 * Whether the claimed key has a holder at the time of the last committed batch. If that holder has expired since, a leader
 * with a slower clock would see it again, unless a later batch is logged first.
 */
export function isHeldInLog(shard: Shard, claim: Claim): boolean {
  const [holder] = validEntries(
    shard,
    { ...claim, range: entriesWith(claim.claimed) },
    1,
    shard.store.publishedRevision,
  )
  return holder !== undefined
}

/** It does not name the other record, which the user may have no right to see. The client finds it by the claim. */
export function notUnique({ keyspace, index, claimed, claimant }: Claim): Error {
  return storeErrors.not_unique({
    keyspace: keyspace.name,
    index: index.name,
    key: shortText(claimant),
    other: 'another key',
    claimed: toBase64(claimed),
    claimant: toBase64(claimant),
  })
}

export function lastPerKey(mutations: readonly Mutation[]): Iterable<Mutation> {
  return mutations.length < 2 ? mutations : new Map(mutations.map((mutation) => [nameOf(mutation), mutation])).values()
}

function nameOf({ keyspace, key }: Keyed): string {
  return `${keyspace?.name.length ?? 0} ${keyspace?.name ?? ''}${Buffer.from(key).toString('latin1')}`
}

/**
 * Claims: how the stores that share a bucket tell each other which objects they own and need. Spec: docs/formats/tiers-v1.md
 *
 * A claim is replaced in place. Once a write-once bucket has refused that, each change is a new object, called a renewal.
 * Invariant: the newest renewal overrides all else of its owner, and is the last to be deleted.
 */

import { hasCode, messageOf } from '@orbitkv/base'
import { decodeCheckedJson, encodeCheckedJson, engineErrors } from '@orbitkv/engine'
import { tryDelete, tryReplace } from '@orbitkv/objects/write-once'
import type { Catalog } from './catalog.ts'
import type { ColdStorage } from './cold-storage.ts'
import { tierErrors } from './errors.ts'

const formatVersion = 1
const prefix = 'claims/'
/** Renewals are numbered downwards from here, so that a listing starts with the newest. */
const firstRenewal = 999_999_999_999
/** Superseded renewals are listed and deleted once in this many. */
const renewalsPerSweep = 12
const readAttemptsMax = 3

export interface Claim extends Pick<Catalog, 'owner' | 'objects' | 'borrowed' | 'replica' | 'claimCount'> {
  /** When its store last renewed it. */
  readonly time: number
}

export async function writeClaim(storage: ColdStorage, claim: Omit<Claim, 'time'>, time: number): Promise<void> {
  const { owner, replica, objects, borrowed, claimCount } = claim
  const body = encodeCheckedJson({ format: formatVersion, owner, time, replica, objects, borrowed, claimCount })
  const bucket = await storage.open()
  const [newest] = await renewalsOf(storage, owner, 1)
  // Object Lock accepts the replacement as a new version, which stores that know no renewals can read too.
  const inPlace = { ...storage.untilStopped, heedsLock: false }
  if (newest === undefined && (await tryReplace(bucket, prefix + owner, body, inPlace))) return
  const number = newest === undefined ? firstRenewal : Number(newest.slice(renewalPrefix(owner).length)) - 1
  await bucket.put(renewalPrefix(owner) + number, body, storage.untilStopped)
  if (number % renewalsPerSweep === 0)
    await deleteInOrder(storage, (await renewalsOf(storage, owner)).slice(1).reverse())
}

/** Deletes a claim. If the bucket retains it, an empty claim overrides it. */
export async function withdrawClaim(storage: ColdStorage, owner: string, time: number): Promise<void> {
  if (!(await deleteClaim(storage, owner))) await writeClaim(storage, { owner, objects: {}, borrowed: {} }, time)
}

/** Resolves to false if the bucket still retains the claim. */
export async function deleteClaim(storage: ColdStorage, owner: string): Promise<boolean> {
  return deleteInOrder(storage, [prefix + owner, ...(await renewalsOf(storage, owner)).reverse()])
}

async function deleteInOrder(storage: ColdStorage, keys: readonly string[]): Promise<boolean> {
  const bucket = await storage.open()
  for (const key of keys)
    if (!(await tryDelete(bucket, key, { ...storage.untilStopped, heedsLock: false }))) return false
  return true
}

function renewalPrefix(owner: string): string {
  return `${prefix}${owner}.renewals/`
}

/** The keys of an owner's renewals, newest first. */
async function renewalsOf(storage: ColdStorage, owner: string, countMax = Infinity): Promise<string[]> {
  const keys: string[] = []
  for await (const key of (await storage.open()).list(renewalPrefix(owner), storage.untilStopped)) {
    if (/\/\d{12}$/.test(key) && keys.push(key) === countMax) break
  }
  return keys
}

/** Fails with `tier.bad_claim` if a claim is corrupt, since it could have listed any object. */
export async function readOtherClaims(storage: ColdStorage, owner: string): Promise<Claim[]> {
  const hasRenewals = new Map<string, boolean>()
  for await (const key of (await storage.open()).list(prefix, { ...storage.untilStopped, shallow: true })) {
    const [, other, folder] = /^([0-9a-f]{16})(\.renewals\/)?$/.exec(key.slice(prefix.length)) ?? []
    if (other !== undefined && other !== owner) hasRenewals.set(other, hasRenewals.get(other) || folder !== undefined)
  }
  const claims: Claim[] = []
  for (const [other, isRenewed] of hasRenewals) {
    const claim = await (isRenewed ? readClaim(storage, other) : readObject(storage, prefix + other))
    if (claim !== undefined) claims.push(claim)
  }
  return claims
}

export async function readClaim(storage: ColdStorage, owner: string): Promise<Claim | undefined> {
  for (let attempt = 1; ; attempt++) {
    const [key] = await renewalsOf(storage, owner, 1)
    const claim = await readObject(storage, key ?? prefix + owner)
    if (claim !== undefined || key === undefined) return claim
    // The owner has renewed its claim since the listing, and deleted this renewal.
    if (attempt < readAttemptsMax) continue
    throw tierErrors.bad_claim({ key, where: (await storage.open()).where, reason: 'it is listed, but absent' })
  }
}

async function readObject(storage: ColdStorage, key: string): Promise<Claim | undefined> {
  const bucket = await storage.open()
  let bytes: Uint8Array
  try {
    bytes = await bucket.get(key, storage.untilStopped)
  } catch (error) {
    if (hasCode(error, 'objects.not_found')) return undefined
    if (!hasCode(error, 'objects.corrupt')) throw error
    throw tierErrors.bad_claim({ key, where: bucket.where, reason: messageOf(error) }, error)
  }
  const claim = decodeCheckedJson(bytes) as (Claim & { readonly format: number }) | undefined
  if (claim === undefined) throw tierErrors.bad_claim({ key, where: bucket.where, reason: 'checksum mismatch' })
  if (claim.format <= formatVersion) return claim
  throw engineErrors.newer_format({ path: key, found: claim.format, known: formatVersion })
}

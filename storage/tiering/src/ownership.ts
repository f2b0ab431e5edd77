/**
 * Which cold objects a store owns or borrows, and the deletion of those that nothing needs. Design: docs/decisions/tiering.md
 *
 * Invariants:
 * 1. Only the owner of an object deletes it, and only while neither its own catalog nor another store's claim needs it.
 * 2. A store becomes the owner by uploading an object, or by taking over the claim of a store that is gone. Its own claim
 *    lists the object before the other claim is deleted.
 * 3. A store is gone only if an operator or its cluster says so, and it has stopped renewing its claim.
 * 4. A store whose count is behind that of its claim becomes a copy before it uploads or deletes an object.
 */

import { assert, hasCode, Mutex, minute } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import type { Clock, Disk, RandomUint32 } from '@orbitkv/runtime'
import {
  applyCopyMarks,
  type Catalog,
  type ColdObject,
  graceMs,
  isNeeded,
  objectsOf,
  type Replica,
  randomId,
  turnIntoCopy,
  writeCatalog,
} from './catalog.ts'
import { type Claim, deleteClaim, readClaim, readOtherClaims, withdrawClaim, writeClaim } from './claims.ts'
import { type ColdStorage, objectKey } from './cold-storage.ts'
import { tierErrors } from './errors.ts'

/** The interval at which an open store renews its claim. */
export const renewMs = 5 * minute
/** A claim younger than this is assumed to belong to a running store, even if an operator has released it. */
const liveMs = 4 * renewMs
/** If none of this many referenced objects exists, the bucket is the wrong one. */
const probesMax = 8

/** What a server knows about the copies of a store. */
export interface Retention {
  /** No scheduled backup from before this time remains, and every replica made before it has its own claim. */
  readonly before: number
  /** In a cluster: this replica, and the nodes that hold its shard now. */
  readonly replica?: Replica & { readonly nodes: readonly string[] }
}

export interface OwnershipOptions {
  readonly disk: Disk
  readonly path: string
  readonly clock: Clock
  readonly randomUint32: RandomUint32
}

type Scan = () => Promise<ReadonlySet<string>>

/** `renew` may be called at any time; the other methods run one at a time. */
export class Ownership {
  readonly catalog: Catalog
  readonly #storage: ColdStorage
  readonly #options: OwnershipOptions
  readonly #renewals = new Mutex()
  readonly #saves = new Mutex()
  #hasReadOwnClaim = false
  /** Whether the bucket is known to have had this store's claim or one of its objects. */
  #hasTrace = false

  constructor(catalog: Catalog, storage: ColdStorage, options: OwnershipOptions) {
    this.catalog = catalog
    this.#storage = storage
    this.#options = options
  }

  save(): Promise<void> {
    return this.#saves.run(() => writeCatalog(this.#options.disk, this.#options.path, this.catalog))
  }

  becomeCopy(): void {
    turnIntoCopy(this.catalog, randomId(this.#options.randomUint32))
  }

  async upload(id: string, body: Uint8Array): Promise<void> {
    // Mark it unreferenced, so that no backup lists it before the upload completes.
    const object: ColdObject = { bytes: body.length, unreferencedAt: this.#options.clock.now() }
    this.catalog.objects[id] = object
    await this.save()
    await this.#storage.put(id, body)
    this.#hasTrace = true
    object.checksum = crc32c(0, body, 0, body.length)
    object.unreferencedAt = undefined
    await this.save()
  }

  /** Fails if the object store is unreachable, or is not the one that holds the store's values. */
  async checkBucket(scan: Scan): Promise<void> {
    await this.#renewals.run(() => this.#readOwnClaim())
    const known = new Map(objectsOf(this.catalog))
    // A catalog entry may never have been uploaded, so a missing object proves nothing yet.
    if (await this.#storage.has(known.keys().next().value ?? 'probe')) return
    const referenced = [...(await scan())].filter((id) => known.get(id)?.isDamaged !== true).slice(0, probesMax)
    for (const id of referenced) if (await this.#storage.has(id)) return
    if (referenced.length > 0)
      throw tierErrors.wrong_bucket({ path: this.#options.path, object: objectKey(referenced[0]) })
  }

  /** Whether the store needs objects, but the bucket has neither one of its objects nor its claim. */
  async isStranger(): Promise<boolean> {
    await this.#readOwnClaim()
    if (this.#hasTrace) return false
    const objects = objectsOf(this.catalog)
    if (objects.every(([, { unreferencedAt, isDamaged }]) => unreferencedAt !== undefined || isDamaged)) return false
    for (const [id] of objects) this.#hasTrace ||= await this.#storage.has(id)
    return !this.#hasTrace
  }

  /** Writes the claim, or deletes it once the store has no objects. */
  renew(): Promise<void> {
    const { disk, path, clock } = this.#options
    const { catalog } = this
    return this.#renewals.run(async () => {
      const isEmpty = (): boolean => objectsOf(catalog).length === 0
      if (isEmpty() && !catalog.hasClaim) return
      const isStranger = await this.isStranger()
      applyCopyMarks(disk, path, catalog)
      // A claim would protect nothing there, and would make a mistyped target look like the right one.
      if (isStranger) return
      const hasClaim = !isEmpty()
      await this.#raiseCount()
      catalog.hasClaim = true
      await (hasClaim
        ? writeClaim(this.#storage, catalog, clock.now())
        : withdrawClaim(this.#storage, catalog.owner, clock.now()))
      catalog.hasClaim = hasClaim
    })
  }

  /** Records which objects the store points to, and publishes its claim. */
  async claim(scan: Scan): Promise<void> {
    await this.#recordReferences(scan)
    await this.save()
    await this.renew()
  }

  /** Like `claim`, then takes over the objects of removed stores, and deletes those that nothing needs. */
  async collect(scan: Scan, retention: Retention | undefined): Promise<void> {
    const { catalog } = this
    if (Object.keys(catalog.objects).length > 0) await this.checkBucket(scan)
    await this.claim(scan)
    if (!catalog.hasClaim && catalog.lenders.length === 0 && retention?.replica === undefined) return
    try {
      const found = await readOtherClaims(this.#storage, catalog.owner)
      const claims = found.filter((claim) => objectsOf(claim).length > 0)
      for (const claim of found) {
        // An empty claim was withdrawn while the bucket retained it.
        if (objectsOf(claim).length === 0 && this.#isOlder(claim, Infinity))
          await deleteClaim(this.#storage, claim.owner)
      }
      for (const claim of claims) this.#recordLender(claim)
      const gone = claims.filter((claim) => this.#isGone(claim, retention))
      for (const claim of gone) await this.#takeOver(claim)
      this.#unpin(retention)
      await this.#deleteUnneeded(claims.filter((claim) => !gone.includes(claim) && !this.#isReleased(claim)))
    } finally {
      await this.save()
    }
    await this.renew()
  }

  async #recordReferences(scan: Scan): Promise<void> {
    const { disk, path, clock } = this.#options
    const { catalog } = this
    if (catalog.isScanned && objectsOf(catalog).length === 0) return
    const referenced = await scan()
    const now = clock.now()
    for (const id of referenced) {
      // Copies made before the catalog existed left no marker, so assume that there is one.
      if (catalog.objects[id] === undefined) catalog.borrowed[id] ??= { bytes: 0, copiedAt: now }
    }
    applyCopyMarks(disk, path, catalog)
    for (const [id, object] of objectsOf(catalog)) {
      object.unreferencedAt = referenced.has(id) ? undefined : (object.unreferencedAt ?? now)
    }
    catalog.isScanned = true
  }

  /** The claim must be renewed even if the disk is full, but never with a count that the disk lacks. */
  async #raiseCount(): Promise<void> {
    const { catalog } = this
    const { claimCount = 0 } = catalog
    catalog.claimCount = claimCount + 1
    await this.save().catch(() => {
      catalog.claimCount = claimCount
    })
  }

  /** A claim of an earlier release has no count, and may list objects that an old copy of the catalog lacks. */
  async #readOwnClaim(): Promise<void> {
    const { catalog } = this
    const claim = await readClaim(this.#storage, catalog.owner).catch((error: unknown) => {
      if (!hasCode(error, 'tier.bad_claim')) throw error
      this.#hasTrace = true
    })
    this.#hasTrace ||= claim !== undefined
    if ((claim?.claimCount ?? 0) > (catalog.claimCount ?? 0)) return this.becomeCopy()
    if (this.#hasReadOwnClaim) return
    for (const [id, object] of Object.entries(claim?.objects ?? {})) {
      catalog.objects[id] ??= { ...object, ...catalog.borrowed[id], bytes: object.bytes }
      delete catalog.borrowed[id]
    }
    this.#hasReadOwnClaim = true
  }

  #recordLender(claim: Claim): void {
    const { borrowed, lenders } = this.catalog
    for (const [id, { bytes, checksum }] of Object.entries(claim.objects)) {
      if (borrowed[id] === undefined) continue
      Object.assign(borrowed[id], { bytes, checksum })
      if (!lenders.includes(lenderOf(claim))) lenders.push(lenderOf(claim))
    }
  }

  #isGone(claim: Claim, retention: Retention | undefined): boolean {
    const { lenders, isCopy } = this.catalog
    if (this.#isReleased(claim)) return isCopy !== true && lenders.includes(lenderOf(claim))
    const own = retention?.replica
    if (own === undefined || claim.replica?.shard !== own.shard) return false
    // A node has one store per shard, so another claim from this node belongs to a store that was replaced.
    const isReplaced = claim.replica.node === own.node || !own.nodes.includes(claim.replica.node)
    return isReplaced && this.#isOlder(claim, retention!.before)
  }

  /** Whether an operator has released a claim. Replicas of this store's own shard are left to the cluster. */
  #isReleased(claim: Claim): boolean {
    const { replica, releasedBefore } = this.catalog
    return (replica === undefined || replica.shard !== claim.replica?.shard) && this.#isOlder(claim, releasedBefore)
  }

  #isOlder({ time }: Claim, before: number): boolean {
    return time < Math.min(before, this.#options.clock.now() - liveMs)
  }

  async #takeOver(claim: Claim): Promise<void> {
    const { objects, borrowed } = this.catalog
    const now = this.#options.clock.now()
    for (const [id, { bytes, checksum }] of Object.entries(claim.objects)) {
      objects[id] ??= borrowed[id] ?? { bytes, checksum, unreferencedAt: now }
      delete borrowed[id]
    }
    for (const [id, { keptAt, bytes }] of objectsOf(claim)) {
      if (keptAt === undefined) continue
      // The removed store's backups still need the object.
      if (objects[id] === undefined) borrowed[id] ??= { bytes, unreferencedAt: now }
      const object = objects[id] ?? borrowed[id]
      object.keptAt = Math.max(keptAt, object.keptAt ?? 0)
    }
    await this.save()
    await this.renew()
    await withdrawClaim(this.#storage, claim.owner, now)
  }

  #unpin(retention: Retention | undefined): void {
    const { releasedBefore } = this.catalog
    // Allow a grace period, because a marker is written just before its backup starts.
    const copiedBefore = Math.max(releasedBefore, (retention?.before ?? 0) - graceMs)
    for (const [, object] of objectsOf(this.catalog)) {
      if ((object.copiedAt ?? 0) < copiedBefore) object.copiedAt = undefined
      if ((object.keptAt ?? 0) < releasedBefore) object.keptAt = undefined
    }
  }

  async #deleteUnneeded(others: readonly Claim[]): Promise<void> {
    const { objects, borrowed } = this.catalog
    const now = this.#options.clock.now()
    const claimed = new Set(others.flatMap(objectsOf).flatMap(([id, object]) => (isNeeded(object, now) ? id : [])))
    for (const [id, object] of Object.entries(borrowed)) if (!isNeeded(object, now)) delete borrowed[id]
    for (const [id, object] of Object.entries(objects)) {
      assert(borrowed[id] === undefined, 'an object is either owned or borrowed')
      object.isClaimed = claimed.has(id) || undefined
      if (isNeeded(object, now) || claimed.has(id)) continue
      if (await this.#storage.delete(id)) delete objects[id]
    }
  }
}

/** The replicas of a shard count as one lender, so a store restored from one of them can take over from all. */
function lenderOf({ replica, owner }: Claim): string {
  return replica?.shard ?? owner
}

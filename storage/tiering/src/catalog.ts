/** The tier catalog: the age of a store's revisions, and its cold objects. Spec: docs/formats/tiers-v1.md */

import { minute } from '@orbitkv/base'
import {
  type Cutoff,
  copyMarkName,
  engineErrors,
  type Fault,
  type HeldColdObject,
  keepMarkName,
  readCheckedJson,
  releaseMarkName,
  tierCatalogName,
  unlessCorrupt,
  writeCheckedJson,
} from '@orbitkv/engine'
import { commitFile, type Disk, type RandomUint32, stagedPathOf } from '@orbitkv/runtime'

const formatVersion = 1
const damaged = 'its checksum does not match; `orbit tier repair` rebuilds it'
/** Adjacent samples differ in age by about this fraction, which bounds how late data moves. */
const sampleSpacing = 1 / 16
/** An unreferenced object is kept this long, for reads and copies that are already in progress. */
export const graceMs = 10 * minute

export interface ColdObject {
  /** The object's size, or 0 if unknown. */
  bytes: number
  checksum?: number | undefined
  /** When a scan first found no pointer to it. */
  unreferencedAt?: number | undefined
  /** When it was last handed to a backup or replica. It is not deleted while this is set. */
  copiedAt?: number | undefined
  /** Like `copiedAt`, for a backup that no server prunes. Only an operator clears it. */
  keptAt?: number | undefined
  /** Set if another store's claim needed it at the last pass. */
  isClaimed?: true | undefined
  /** Set if it is missing or corrupt, and the affected keys were deleted. */
  isDamaged?: true | undefined
}

/** Identifies a replica in a cluster. */
export interface Replica {
  /** Unique among all clusters. */
  readonly shard: string
  readonly node: string
}

export interface Catalog {
  readonly format: number
  /** A random id. Unlike the store id, it differs between replicas. */
  owner: string
  /** Identifies the directory that it was written in. */
  directoryId?: string
  /**
   * Each is raised here, and then recorded in the warm directory or the claim. A higher count there shows that this is a
   * snapshot of a directory that has run since.
   */
  warmCount?: number
  claimCount?: number
  /** Oldest first. Each sample's revision was published no later than its time. */
  samples: Cutoff[]
  /** The objects that this store owns. Each is recorded before its upload starts. */
  readonly objects: Record<string, ColdObject>
  /** Objects of other stores that this store or its backups point to. */
  readonly borrowed: Record<string, ColdObject>
  /** The stores, or shards of a cluster, that it has borrowed from. */
  lenders: string[]
  replica?: Replica | undefined
  /** Whether the store has been searched for pointers to other stores' objects. */
  isScanned: boolean
  /** Set in a copy of a store's directory, which never takes over objects. */
  isCopy?: true
  /** Whether the bucket may hold its claim. */
  hasClaim: boolean
  /** The times of the marker files that `copiedAt` and `keptAt` already reflect. */
  copyMarkTime: number
  keepMarkTime: number
  /** An operator has declared that copies from before this time are no longer needed. */
  releasedBefore: number
  coldPassTime: number
}

export function randomId(randomUint32: RandomUint32): string {
  const half = (): string => randomUint32().toString(16).padStart(8, '0')
  return half() + half()
}

export function newCatalog(owner: string): Catalog {
  const times = { copyMarkTime: 0, keepMarkTime: 0, releasedBefore: 0, coldPassTime: 0 }
  const claim = { objects: {}, borrowed: {}, lenders: [], isScanned: false, hasClaim: false }
  return { format: formatVersion, owner, samples: [], ...claim, ...times }
}

/** The catalog of a restored store, which borrows the objects that its backup lists. */
export function createRestoredCatalog(
  disk: Disk,
  path: string,
  objects: readonly HeldColdObject[],
  randomUint32: RandomUint32,
): Promise<void> {
  const borrowed = Object.fromEntries(objects.map(({ id, bytes, checksum }) => [id, { bytes, checksum }]))
  return writeCatalog(disk, path, { ...newCatalog(randomId(randomUint32)), borrowed })
}

/** Gives the repaired copy of a tiered store a catalog. Like a restored store, it borrows what the damaged one had. */
export async function createRepairedCatalog(
  disk: Disk,
  { source, target }: { readonly source: string; readonly target: string },
  randomUint32: RandomUint32,
): Promise<void> {
  if (!disk.exists(`${source}/${tierCatalogName}`)) return
  const old = unlessCorrupt(() => readCatalog(disk, source))
  if (old !== undefined) unlessCorrupt(() => applyCopyMarks(disk, source, old))
  const borrowed = { ...old?.borrowed, ...old?.objects }
  await writeCatalog(disk, target, { ...newCatalog(randomId(randomUint32)), borrowed })
}

/** A copy owns none of the original's warm files and objects, and so deletes none. */
export function turnIntoCopy(catalog: Catalog, owner: string): void {
  const { samples, objects, borrowed, coldPassTime } = catalog
  const kept = { samples, borrowed: { ...borrowed, ...objects }, coldPassTime }
  Object.assign(catalog, newCatalog(owner), kept, { isCopy: true })
}

/** All owned and borrowed objects. */
export function objectsOf({ objects, borrowed }: Pick<Catalog, 'objects' | 'borrowed'>): [string, ColdObject][] {
  return [...Object.entries(objects), ...Object.entries(borrowed)]
}

export function isNeeded({ unreferencedAt, copiedAt, keptAt }: ColdObject, now: number): boolean {
  return unreferencedAt === undefined || now < unreferencedAt + graceMs || (copiedAt ?? keptAt) !== undefined
}

/** Whether the catalog was copied here from another directory. An id is `INODE-BIRTH`, with 0 for an unknown birth time. */
export function isCopied(catalog: Catalog, directoryId: string): boolean {
  const [inode, birth] = directoryId.split('-')
  const [ownInode, ownBirth] = (catalog.directoryId ?? directoryId).split('-')
  return inode !== ownInode || (birth !== ownBirth && birth !== '0' && ownBirth !== '0')
}

export function readCatalog(disk: Disk, path: string): Catalog | undefined {
  const stored = readIfPresent(disk, `${path}/${tierCatalogName}`) as Catalog | undefined
  if (stored === undefined) return undefined
  if (stored.format > formatVersion) {
    throw engineErrors.newer_format({ path: `${path}/${tierCatalogName}`, found: stored.format, known: formatVersion })
  }
  if (stored.keepMarkTime !== undefined) return stored
  // Earlier versions did not record who had made a copy, so only an operator can release it.
  const catalog = { ...newCatalog(stored.owner), ...(stored as object) }
  applyCopyMarks(disk, path, catalog)
  for (const object of Object.values(catalog.objects)) object.keptAt = object.copiedAt
  return catalog
}

export async function writeCatalog(disk: Disk, path: string, catalog: Catalog): Promise<void> {
  const file = `${path}/${tierCatalogName}`
  await writeCheckedJson(disk, stagedPathOf(file), catalog)
  await commitFile(disk, file)
}

/** Adds a sample, and thins out the older ones. */
export function addSample(catalog: Catalog, sample: Cutoff): void {
  // After a restore or repair, revision numbers may be reused.
  const earlier = catalog.samples.filter(({ revision }) => revision <= sample.revision)
  const all = earlier.at(-1)?.revision === sample.revision ? earlier : [...earlier, sample]
  const kept: Cutoff[] = []
  for (const [index, current] of all.entries()) {
    const gapMs = (all[index + 1]?.time ?? Number.POSITIVE_INFINITY) - (kept.at(-1)?.time ?? Number.NEGATIVE_INFINITY)
    if (gapMs > (sample.time - current.time) * sampleSpacing) kept.push(current)
  }
  catalog.samples = kept
}

export function cutoffAt({ samples }: Catalog, time: number): Cutoff {
  return { time, revision: samples.findLast((sample) => sample.time <= time)?.revision ?? 0 }
}

/** If the store's files were copied since the last call, protects every object that the copy can point to. */
export function applyCopyMarks(disk: Disk, path: string, catalog: Catalog): void {
  const marks = [
    [copyMarkName, 'copyMarkTime', 'copiedAt'],
    [keepMarkName, 'keepMarkTime', 'keptAt'],
  ] as const
  for (const [name, applied, pin] of marks) {
    const time = readMark(disk, path, name)
    if (time === undefined || time === catalog[applied]) continue
    catalog[applied] = time
    for (const [, object] of objectsOf(catalog)) {
      if ((object.unreferencedAt ?? time) >= time - graceMs) object[pin] = Math.max(time, object[pin] ?? 0)
    }
  }
}

export function readMark(disk: Disk, path: string, name: string): number | undefined {
  return (readIfPresent(disk, `${path}/${name}`) as { time: number } | undefined)?.time
}

/** Asks the process that has the store open to run `StoreTiers.release`, which it does within five minutes. */
export async function requestRelease(disk: Disk, path: string, time: number): Promise<void> {
  await writeCheckedJson(disk, stagedPathOf(`${path}/${releaseMarkName}`), { time })
  await commitFile(disk, `${path}/${releaseMarkName}`)
}

/** Lists the corrupt tiering files in a store's directory. None of them is needed to read the store. */
export function tierFaults(disk: Disk, path: string): Fault[] {
  return [tierCatalogName, copyMarkName, keepMarkName, releaseMarkName]
    .map((name) => `${path}/${name}`)
    .filter((file) => disk.exists(file) && readCheckedJson(disk, file) === undefined)
    .map((file) => ({ file, offset: 0, problem: damaged }))
}

function readIfPresent(disk: Disk, file: string): unknown {
  if (!disk.exists(file)) return undefined
  const value = readCheckedJson(disk, file)
  if (value === undefined) throw engineErrors.corrupt({ file, offset: 0, problem: damaged })
  return value
}

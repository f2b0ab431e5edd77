/**
 * A sharded data directory: the file `shards.json`, and one subdirectory with a store for each shard. Spec:
 * docs/formats/shards-v1.md
 *
 * Invariants: the shard count never changes, because it determines where each key is stored. The file is created by an
 * atomic rename before any shard exists, so a non-empty directory without it is not a sharded directory.
 */

import { decodeText, encodeText } from '@orbitkv/bytes'
import { engineErrors, shardsFileName } from '@orbitkv/engine'
import { entriesOf, hasStore, lockName, lockPath, manifestName } from '@orbitkv/log/layout'
import { SlotMap, type SlotMapData, shardCountMax, shardName } from '@orbitkv/routing'
import {
  type Disk,
  type DiskLock,
  makeDurableDirectory,
  readOrZeros,
  realRandomUint32,
  replaceFile,
  stagedPathOf,
} from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { cliErrors } from '../errors.ts'
import { serverErrors } from './errors.ts'

export { shardName }

export interface ShardFolder {
  readonly shards: number
  /** The directory's id, as 32 hexadecimal digits. */
  readonly nodeId: string
  /** Set only after restoring a cluster with split shards; otherwise slots are divided evenly. */
  readonly slots?: SlotMap | undefined
}

const formatVersion = 1
/** The format version of a file that has the `slots` field. */
const splitFormatVersion = 2
/** The temporary file that a crash during creation may leave behind. */
const stagedName = stagedPathOf(shardsFileName)
/** An empty marker file, written once every shard exists. */
const createdName = 'shards.created'
/** Enough for the slot map of the largest cluster, which a restore may write here. */
const fileBytesMax = 512 * 1024

export interface OpenShardFolderOptions {
  readonly workers: number
  /** The requested shard count. 0 means the existing count, or one shard per worker for a new directory. */
  readonly shards: number
  readonly now: number
}

export function hasShards(disk: Disk, path: string): boolean {
  return disk.exists(`${path}/${shardsFileName}`)
}

export function shardPath(path: string, shard: number): string {
  return `${path}/${shardName(shard)}`
}

/**
 * Locks the directory and reads `shards.json`, creating it in a new directory. The caller releases the lock. Errors:
 * the `cli.*` errors thrown in this file, `engine.not_a_store`, `engine.newer_format`, `disk.*`.
 */
export async function openShardFolder(
  disk: Disk,
  path: string,
  options: OpenShardFolderOptions,
): Promise<ShardFolder & { readonly lock: DiskLock }> {
  if (!hasShards(disk, path)) refuseOthers(disk, path)
  await makeDurableDirectory(disk, path)
  const lock = disk.lock(lockPath(path))
  try {
    const folder = hasShards(disk, path) ? readShardsFile(disk, path) : await createShardsFile(disk, path, options)
    const refusal = shardsRefusal(path, folder, options)
    if (refusal !== undefined) throw refusal
    await assertNoShardLost(disk, path, SlotMap.even(folder.shards).shards)
    return { ...folder, lock }
  } catch (error) {
    lock.release()
    throw error
  }
}

/** Why a server with these settings cannot serve a sharded directory. */
export function shardsRefusal(
  path: string,
  { shards, slots }: ShardFolder,
  { workers, shards: asked }: Pick<OpenShardFolderOptions, 'workers' | 'shards'>,
): Error | undefined {
  if (slots !== undefined) return cliErrors.seed_only({ path })
  if (asked !== 0 && asked !== shards) return cliErrors.shards_fixed({ path, shards, asked })
  return workers > shards ? cliErrors.too_few_shards({ path, shards }) : undefined
}

/**
 * Writes the `shards.created` marker. After this, a missing shard means data loss and not an interrupted first start.
 */
export async function markShardsCreated(disk: Disk, path: string): Promise<void> {
  if (disk.exists(`${path}/${createdName}`)) return
  disk.open(`${path}/${createdName}`, 'create').close()
  await disk.syncDirectory(path)
}

/**
 * Throws `server.shard_missing` or `server.convert_interrupted` if a shard's store is missing. A missing store is
 * allowed only after an interrupted first start: there is no `shards.created` marker, and no shard has been written to.
 */
export async function assertNoShardLost(disk: Disk, path: string, shards: readonly number[]): Promise<void> {
  assertNoShardUnlisted(disk, path, shards)
  const paths = shards.map((shard) => shardPath(path, shard))
  const present = paths.filter((shard) => hasStore(disk, shard))
  const missing = paths.find((shard) => !present.includes(shard))
  if (missing === undefined) return
  if (hasStore(disk, `${missing}/convert`)) throw serverErrors.convert_interrupted({ path: missing })
  if (disk.exists(`${path}/${createdName}`)) throw serverErrors.shard_missing({ path: missing })
  for (const shard of present) {
    const store = await open(shard, { disk, readOnly: true })
    const { revision } = store.stats()
    await store.close()
    if (revision > 0) throw serverErrors.shard_missing({ path: missing })
  }
}

/**
 * Throws if the directory has a shard beyond those that `shards.json` lists. With too low a shard count, keys would be
 * looked up in the wrong shards and appear to be missing.
 */
export function assertNoShardUnlisted(disk: Disk, path: string, shards: readonly number[]): void {
  const next = Math.max(...shards) + 1
  if (!hasStore(disk, shardPath(path, next))) return
  throw cliErrors.bad_shards_file({ file: `${path}/${shardsFileName}`, problem: `it does not list ${shardName(next)}` })
}

/** The equivalent of `shards.json` for the memory backend. */
export function shardsInMemory({ workers, shards }: OpenShardFolderOptions): ShardFolder {
  return { shards: Math.max(shards, workers), nodeId: newNodeId() }
}

/** Rejects a directory that has no `shards.json` but contains other files. */
export function refuseOthers(disk: Disk, path: string): void {
  const names = entriesOf(disk, path)
  if (names.includes(manifestName)) throw cliErrors.not_sharded({ path })
  const foreign = names.find((name) => name !== lockName && name !== stagedName)
  if (foreign !== undefined) throw engineErrors.not_a_store({ path, found: foreign })
}

export async function createShardsFile(
  disk: Disk,
  path: string,
  { workers, shards, now, slots }: OpenShardFolderOptions & Pick<ShardFolder, 'slots'>,
): Promise<ShardFolder> {
  const folder = { shards: shards === 0 ? workers : shards, nodeId: newNodeId() }
  if (workers > folder.shards) throw cliErrors.too_few_shards({ path, shards: folder.shards })
  const format = slots === undefined ? formatVersion : splitFormatVersion
  const bytes = encodeText(
    `${JSON.stringify({ format, ...folder, createdAt: now, slots }, undefined, slots ? 0 : 2)}\n`,
  )
  await replaceFile(disk, `${path}/${shardsFileName}`, bytes)
  return folder
}

export function readShardsFile(disk: Disk, path: string): ShardFolder {
  const name = `${path}/${shardsFileName}`
  const bytes = new Uint8Array(fileBytesMax)
  const file = disk.open(name, 'read')
  let length: number
  try {
    length = readOrZeros(file, bytes, 0, bytes.length, 0)
  } finally {
    file.close()
  }
  const { format, shards, nodeId, slots } = parse(decodeText(bytes.subarray(0, length)))
  if (typeof format === 'number' && format > splitFormatVersion) {
    throw engineErrors.newer_format({ path: name, found: format, known: splitFormatVersion })
  }
  const isCount = typeof shards === 'number' && Number.isInteger(shards) && shards >= 1 && shards <= shardCountMax
  const hasSlots = format === splitFormatVersion && Array.isArray((slots as SlotMapData | undefined)?.ranges)
  if ((format !== formatVersion && !hasSlots) || !isCount) {
    throw cliErrors.bad_shards_file({ file: name, problem: 'the format or shard count is missing' })
  }
  if (typeof nodeId !== 'string' || !/^[0-9a-f]{32}$/.test(nodeId)) {
    throw cliErrors.bad_shards_file({ file: name, problem: 'the node id is missing' })
  }
  return hasSlots ? { shards, nodeId, slots: new SlotMap(slots as SlotMapData) } : { shards, nodeId }
}

function parse(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null ? { ...value } : {}
  } catch {
    return {}
  }
}

function newNodeId(): string {
  return Array.from({ length: 4 }, () => realRandomUint32().toString(16).padStart(8, '0')).join('')
}

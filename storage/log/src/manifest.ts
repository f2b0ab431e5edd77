/**
 * The store manifest `orbit.json`: the directory's format and the store's identity. Written once, when the store is created.
 *
 * It is created by a rename, so it is either complete or absent. A non-empty directory without one is never written to.
 */

import { dirname } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { engineErrors, shardsFileName } from '@orbitkv/engine'
import { type Disk, diskErrors, makeDurableDirectory, readOrZeros, replaceFile, stagedPathOf } from '@orbitkv/runtime'
import {
  dataDirectoryNames,
  entriesOf,
  hasStore,
  lockName,
  logDirectoryName,
  logDirectoryOf,
  manifestName,
  manifestPath,
  tableDirectoryOf,
} from './layout.ts'
import { formatVersion } from './segments/format.ts'

export interface Manifest {
  readonly format: number
  /** 32 hexadecimal digits. */
  readonly storeId: string
  readonly createdAt: number
  readonly shards: number
  /** The name of the storage backend. Absent for `mmap`. */
  readonly backend?: string | undefined
  /** A random id of the last repair or conversion that kept `storeId`. Both reuse the names of files for other contents. */
  readonly rewriteId?: string | undefined
}

/** The format version of a manifest that names a backend. It makes older versions refuse such a store. */
const backendFormatVersion = 2

const manifestBytesMax = 64 * 1024

interface OpenManifestOptions {
  readonly randomUint32: () => number
  /** Milliseconds since 1970. */
  readonly now: number
  readonly backend?: string
}

/** Checks that a directory is a store or is empty before anything is written to it, and creates it if requested. */
export async function prepareFolder(disk: Disk, path: string, createIfMissing: boolean): Promise<void> {
  if (disk.exists(path)) {
    const names = entriesOf(disk, path)
    if (names.includes(manifestName)) return
    if (names.includes(shardsFileName)) throw engineErrors.sharded({ path })
    // Leftovers from a crash during creation are not foreign files.
    const foreign = names.filter(
      (name) => name !== stagedPathOf(manifestName) && name !== lockName && name !== logDirectoryName,
    )
    // Segments are created after the manifest, so these belong to a store that has lost its manifest.
    if (entriesOf(disk, logDirectoryOf(path)).length > 0) foreign.push(logDirectoryName)
    if (foreign.length > 0) throw engineErrors.not_a_store({ path, found: foreign[0] })
  }
  if (!createIfMissing) throw diskErrors.not_found({ path })
  await makeDurableDirectory(disk, path)
}

/**
 * Makes every directory entry of a store durable. Its last writer may have created or renamed a file and then failed to sync
 * the directory, so a new writer calls this before it relies on a file or removes those that the file replaces.
 */
export async function syncStoreDirectories(disk: Disk, path: string): Promise<void> {
  await makeDurableDirectory(disk, path)
  const directories = [path, ...dataDirectoryNames.map((name) => `${path}/${name}`)]
  for (const directory of directories) if (disk.exists(directory)) await disk.syncDirectory(directory)
}

/** Reads the manifest, or writes one for a new store. The caller holds the lock, so only one of two openers creates the store. */
export async function openManifest(disk: Disk, path: string, options: OpenManifestOptions): Promise<Manifest> {
  const file = manifestPath(path)
  if (disk.exists(file)) return readManifest(disk, file, options.backend)
  const storeId = newStoreId(options.randomUint32)
  const manifest: Manifest = {
    format: formatVersion,
    storeId,
    createdAt: options.now,
    shards: 1,
    backend: options.backend,
  }
  await writeManifest(disk, path, manifest)
  return manifest
}

export function newStoreId(randomUint32: () => number): string {
  return Array.from({ length: 4 }, () => randomUint32().toString(16).padStart(8, '0')).join('')
}

/** The manifest for the repaired or converted copy of a store. */
export function rewrittenManifest(manifest: Manifest, randomUint32: () => number): Manifest {
  return { ...manifest, rewriteId: newStoreId(randomUint32) }
}

export async function writeManifest(disk: Disk, path: string, manifest: Manifest): Promise<void> {
  const format = manifest.backend === undefined ? manifest.format : backendFormatVersion
  const bytes = encodeText(`${JSON.stringify({ ...manifest, format }, undefined, 2)}\n`)
  await replaceFile(disk, manifestPath(path), bytes)
}

/** The backend of the store in a directory; undefined if there is no store. */
export function backendOf(disk: Disk, path: string): string | undefined {
  return hasStore(disk, path) ? (readAnyManifest(disk, manifestPath(path)).backend ?? 'mmap') : undefined
}

export function storeIdIn(disk: Disk, path: string): string {
  return readAnyManifest(disk, manifestPath(path)).storeId
}

/** Undefined also if the manifest is lost or damaged, since a repair has to open such a store. */
export function rewriteIdOf(disk: Disk, path: string): string | undefined {
  try {
    return hasStore(disk, path) ? readAnyManifest(disk, manifestPath(path)).rewriteId : undefined
  } catch (error) {
    if (!hasCode(error, 'engine.corrupt')) throw error
    return undefined
  }
}

export function readManifest(disk: Disk, path: string, wanted = 'mmap'): Manifest {
  const manifest = readAnyManifest(disk, path)
  const { backend: found = 'mmap' } = manifest
  if (found !== wanted)
    throw engineErrors.wrong_backend({ path: path.slice(0, -manifestName.length - 1), found, wanted })
  return manifest
}

function readAnyManifest(disk: Disk, path: string): Manifest {
  const bytes = new Uint8Array(manifestBytesMax)
  const file = disk.open(path, 'read')
  let length: number
  try {
    length = readOrZeros(file, bytes, 0, bytes.length, 0)
  } finally {
    file.close()
  }
  const manifest = parse(decodeText(bytes.subarray(0, length)))
  const hasLostBackend = manifest?.backend === undefined && disk.exists(tableDirectoryOf(dirname(path)))
  if (manifest === undefined || hasLostBackend) {
    throw engineErrors.corrupt({ file: path, offset: 0, problem: 'invalid store manifest' })
  }
  const known = manifest.backend === undefined ? formatVersion : backendFormatVersion
  if (manifest.format > known) throw engineErrors.newer_format({ path, found: manifest.format, known })
  return manifest
}

function parse(text: string): Manifest | undefined {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {
    return undefined
  }
  const { format, storeId, createdAt, shards, backend, rewriteId } = (value ?? {}) as Partial<Manifest>
  const isValid =
    Number.isInteger(format) &&
    typeof storeId === 'string' &&
    /^[0-9a-f]{32}$/.test(storeId) &&
    Number.isInteger(shards) &&
    (backend === undefined || typeof backend === 'string')
  return isValid
    ? {
        format: format as number,
        storeId,
        createdAt: Number(createdAt),
        shards: shards as number,
        ...(backend && { backend }),
        ...(typeof rewriteId === 'string' && { rewriteId }),
      }
    : undefined
}

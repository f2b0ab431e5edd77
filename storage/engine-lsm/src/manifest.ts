/**
 * The manifest: which sorted files make up the tree. Spec: docs/formats/lsm-v1.md
 *
 * It is replaced by a rename, so a crash leaves the old tree or the new one. Files that it does not name are garbage.
 */

import { Buffer } from 'node:buffer'
import { engineErrors, readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import type { Disk } from '@orbitkv/runtime'
import { formatVersion } from './files/format.ts'

export const manifestName = 'manifest'

export interface FileMeta {
  readonly number: number
  readonly name: string
  readonly bytes: number
  /** Tombstones included. */
  readonly entries: number
  readonly tombstones: number
  /** No entry was written later than this, in milliseconds since 1970. */
  readonly writtenAt: number
  readonly smallest: Uint8Array
  readonly largest: Uint8Array
}

/** Files in key order whose ranges do not overlap. Never empty. */
export interface Run {
  readonly level: number
  readonly files: readonly FileMeta[]
}

export interface Manifest {
  readonly nextFileNumber: number
  /** Newest first, so in ascending order of level. Only level 0 has several. */
  readonly runs: readonly Run[]
}

type StoredFile = Omit<FileMeta, 'smallest' | 'largest'> & { readonly smallest: string; readonly largest: string }

interface StoredManifest {
  readonly format: number
  readonly nextFileNumber: number
  readonly runs: readonly { readonly level: number; readonly files: readonly StoredFile[] }[]
}

/** Writes and syncs a file. Its name is not yet durable. */
export function writeManifest(disk: Disk, path: string, { nextFileNumber, runs }: Manifest): Promise<number> {
  const hex = (key: Uint8Array): string => Buffer.from(key).toString('hex')
  const store = (file: FileMeta): StoredFile => ({ ...file, smallest: hex(file.smallest), largest: hex(file.largest) })
  const stored = runs.map(({ level, files }) => ({ level, files: files.map(store) }))
  return writeCheckedJson(disk, path, { format: formatVersion, nextFileNumber, runs: stored })
}

export function readManifest(disk: Disk, path: string): Manifest {
  const stored = readCheckedJson(disk, path) as StoredManifest | undefined
  if (stored === undefined)
    throw engineErrors.corrupt({ file: path, offset: 0, problem: 'its checksum does not match' })
  if (stored.format > formatVersion) {
    throw engineErrors.newer_format({ path, found: stored.format, known: formatVersion })
  }
  const key = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex, 'hex'))
  const load = (file: StoredFile): FileMeta => ({ ...file, smallest: key(file.smallest), largest: key(file.largest) })
  const runs = stored.runs.map(({ level, files }) => ({ level, files: files.map(load) }))
  return { nextFileNumber: stored.nextFileNumber, runs }
}

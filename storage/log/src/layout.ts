/**
 * The file names inside a store directory, and the test for an empty directory. Imports no other module of the log.
 *
 *   orbit.json   the manifest (manifest.ts)
 *   lock         held while a writer has the store open
 *   log-00/      log segments, `durable`, `reserve`, and in a replica `committed`
 *   shard-000/   sorted segments, `contents` and `checkpoint`
 *   table/       the files of a table backend
 *   readers/     the watermark for readers in other processes
 */

import type { Disk } from '@orbitkv/runtime'

export const manifestName = 'orbit.json'
export const lockName = 'lock'
export const logDirectoryName = 'log-00'
export const shardName = 'shard-000'
export const tableDirectoryName = 'table'
export const readersFolder = 'readers'

/** The subdirectories that hold a store's data. */
export const dataDirectoryNames: readonly string[] = [logDirectoryName, shardName, tableDirectoryName]

export const manifestPath = (store: string): string => `${store}/${manifestName}`
export const lockPath = (store: string): string => `${store}/${lockName}`
export const logDirectoryOf = (store: string): string => `${store}/${logDirectoryName}`
export const shardDirectoryOf = (store: string): string => `${store}/${shardName}`
export const tableDirectoryOf = (store: string): string => `${store}/${tableDirectoryName}`

export const durableWatermarkPath = (logDirectory: string): string => `${logDirectory}/durable`
export const reservePath = (logDirectory: string): string => `${logDirectory}/reserve`
export const commitMarkPath = (logDirectory: string): string => `${logDirectory}/committed`
export const segmentManifestPath = (shardDirectory: string): string => `${shardDirectory}/contents`
export const checkpointPath = (shardDirectory: string): string => `${shardDirectory}/checkpoint`

export type SegmentKind = 'log' | 'sorted'

/** Log and sorted segments share one sequence, so a number identifies one file. */
export function segmentFileName(number: number, kind: SegmentKind | 'table' = 'log'): string {
  return `${String(number).padStart(10, '0')}.${kind}`
}

/** Parses the number from the file name of a segment of the given kind. Undefined for any other name. */
export function segmentNumberOf(fileName: string, kind: SegmentKind = 'log'): number | undefined {
  const match = /^(\d{10})\.(log|sorted)$/.exec(fileName)
  return match === null || match[2] !== kind ? undefined : Number(match[1])
}

/** The kinds of file whose size or number follows the writes. docs/operating/monitoring.md says what removes each. */
export type FileKind = SegmentKind | 'checkpoint' | 'table' | 'other'

export function fileKindOf(directoryName: string, fileName: string): FileKind {
  if (directoryName === tableDirectoryName) return 'table'
  if (segmentNumberOf(fileName, 'log') !== undefined) return 'log'
  if (segmentNumberOf(fileName, 'sorted') !== undefined) return 'sorted'
  return `${directoryName}/${fileName}` === checkpointPath(shardName) ? 'checkpoint' : 'other'
}

export function hasStore(disk: Disk, path: string): boolean {
  return disk.exists(manifestPath(path))
}

/** What file systems, file managers and version control put into a directory that its user regards as empty. */
const placeholders: ReadonlySet<string> = new Set([
  'lost+found',
  '.gitkeep',
  '.gitignore',
  '.keep',
  '.DS_Store',
  'Thumbs.db',
  'desktop.ini',
])

/** The entries of a directory, which need not exist. Placeholders such as `lost+found` and `.gitkeep` do not count. */
export function entriesOf(disk: Disk, path: string): string[] {
  return disk.exists(path) ? disk.list(path).filter((name) => !placeholders.has(name)) : []
}

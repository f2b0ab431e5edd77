/**
 * The progress record of an import, kept in the target store.
 *
 * It is written with the entries that it counts, or after them, so it never counts one that a crash has lost.
 * Each source has its own reserved key, which scan and export skip. The record is deleted when the
 * import completes.
 */

import { createHash } from 'node:crypto'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { cliErrors } from './errors.ts'
import type { Shape } from './keyspaces/shape.ts'
import type { Position } from './records.ts'
import { ownKeyPrefix } from './targets/target.ts'

export interface ImportCounts {
  readonly stored: number
  readonly replaced: number
  readonly rejected: number
  readonly expired: number
}

/** The fields common to all sources. Each kind of source adds its resume position. */
export interface ProgressRecord extends ImportCounts {
  readonly version: 1
  readonly records: number
  /** The flags that determine how records map to entries. */
  readonly options: string
}

/** Version 1 had a hash of the file's bytes. An import that finds it starts over. */
export interface FileProgress extends Omit<ProgressRecord, 'version'>, Pick<Position, 'digest'> {
  readonly version: number
  /** The file's absolute path. */
  readonly file: string
  /** The size of the rejects file when this progress was saved. A resumed import truncates the file to it. */
  readonly rejectsBytes: number
  /** What the keyspace had stored when the import began. The import's own records must not change how it reads the rest. */
  readonly shape: Shape
}

/** The progress key for a source: a file's absolute path or a server's address. */
export function progressKey(source: string): Uint8Array {
  const id = createHash('sha256').update(source).digest('hex').slice(0, 32)
  return Buffer.concat([ownKeyPrefix, encodeText(`import\0${id}`)])
}

export function encodeProgress<Record extends ProgressRecord | FileProgress>(record: Record): Uint8Array {
  return encodeText(JSON.stringify(record))
}

/**
 * Decodes a record and checks that the options are unchanged (`cli.import_options_changed`). The caller checks that the
 * source itself is unchanged.
 */
export function decodeProgress<Record extends ProgressRecord>(
  value: Uint8Array,
  file: string,
  options: string,
): Record {
  const record = JSON.parse(decodeText(value)) as Record
  if (record.version !== 1)
    throw cliErrors.file_changed({
      file,
      what: `its progress has version ${record.version}, written by a newer OrbitKV`,
    })
  // The error about a rejected record advises this flag, which does not change the records before it.
  const withoutAction = (flags: string): string => flags.replace(/ --on-error \w+/, '')
  const addsSkip = options.includes(' --on-error skip') && withoutAction(record.options) === withoutAction(options)
  if (record.options !== options && !addsSkip) throw cliErrors.import_options_changed({ file, was: record.options })
  return record
}

/**
 * Finds where an interrupted export resumes: after its last complete record. Only a tail that could be a partial record is
 * removed, so a file that is not an export is rejected and left unchanged.
 */

import { createReadStream } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { cliErrors } from './errors.ts'
import { type Format, preambleOf } from './formats/exported.ts'
import type { Entry } from './formats/mapping.ts'
import { recordBytesMax } from './formats/window.ts'
import type { KeyspaceDefinition } from './keyspaces/definition.ts'
import { Destinations } from './keyspaces/destinations.ts'
import { RecordReader, recordError, type Step } from './records.ts'
import { fileSource } from './source.ts'

/** The part of an existing file that a resumed export retains. */
export interface Kept {
  readonly bytes: number
  readonly records: number
  readonly last: Entry | undefined
}

export const nothingKept: Kept = { bytes: 0, records: 0, last: undefined }

/** Errors: `cli.bad_record`, `cli.key_needed` or `cli.export_changed` if the file is not an export of these keyspaces. */
export async function findEnd(
  file: string,
  path: string,
  format: Format,
  keyspaces: readonly KeyspaceDefinition[],
): Promise<Kept> {
  const source = await fileSource(file, path)
  const size = source.bytes ?? 0
  const textAt = async (start: number, bytes: number): Promise<string> =>
    bytes === 0 ? '' : (await buffer(createReadStream(path, { start, end: start + bytes - 1 }))).toString('latin1')
  const preamble = Buffer.from(preambleOf(format, keyspaces)).toString('latin1')
  const head = await textAt(0, Math.min(size, preamble.length + 3))
  const markBytes = /^\xef(\xbb\xbf?)?/.exec(head)?.[0].length ?? 0
  if (size <= markBytes + preamble.length && preamble.startsWith(head.slice(markBytes))) return nothingKept
  const destinations = await Destinations.open({}, async () => [])
  const options = { file, format, delimiter: ',', mapping: {}, destinations, replaces: true, isResumedExport: true }
  const reader = await RecordReader.open(options, source.blocks())
  let kept = format === 'csv' ? { ...nothingKept, bytes: markBytes + preamble.length } : nothingKept
  let rest: Step | undefined
  try {
    while (rest === undefined && (await reader.more())) {
      for (let step = reader.next(); step !== undefined && rest === undefined; step = reader.next()) {
        if ('entry' in step && (step.offset < size || (await textAt(size - 1, 1)) === '\n'))
          kept = { bytes: step.offset, records: step.records, last: step.entry }
        else rest = step
      }
    }
  } finally {
    await reader.close()
  }
  if (!head.startsWith(preamble, markBytes) || destinations.all.length > keyspaces.length)
    throw cliErrors.export_changed({ file })
  if (rest === undefined || 'entry' in rest) return kept
  const tail = size - kept.bytes > recordBytesMax ? '\n' : await textAt(kept.bytes, size - kept.bytes)
  if (!tail.includes('\n') || (format === 'csv' && tail.split('"').length % 2 === 0)) return kept
  throw recordError(file, { ...rest, advice: 'only a file written by orbit export can be resumed' })
}

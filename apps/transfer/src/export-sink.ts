/**
 * Export destinations: a line-based file that can be resumed, or a Parquet file that is renamed into place once it is
 * complete. Either format can also go to standard output.
 */

import { rename, rm } from 'node:fs/promises'
import { KiB } from '@orbitkv/base'
import { cliErrors } from './errors.ts'
import { ExportFile, exportLine, headerLine, type Kept } from './export.ts'
import type { Entry } from './formats/mapping.ts'
import { ParquetEncoder } from './formats/parquet.ts'
import { pathExists } from './path-exists.ts'
import type { Format } from './records.ts'

const blockChars = 256 * KiB

export interface ExportSink {
  add(entries: readonly Entry[]): Promise<void>
  /** Called after the last `add`. `isWhole` is false if the export stopped before it had read every entry. */
  finish(isWhole: boolean): Promise<void>
  close(): Promise<void>
}

export interface SinkPlan {
  /** The name given on the command line; `-` for standard output. */
  readonly file: string
  readonly path: string
  readonly output: { text(text: string): Promise<void>; bytes(bytes: Uint8Array): Promise<void> }
  /** Whether to overwrite an existing file. */
  readonly replaces: boolean
}

/**
 * Opens a CSV or NDJSON destination. `kept` is the part of the file to retain when resuming; undefined starts a new
 * file. Errors: `cli.file_exists`, `cli.file_failed`.
 */
export async function openLines(plan: SinkPlan, format: Format, kept: Kept | undefined): Promise<ExportSink> {
  const file =
    plan.file === '-'
      ? undefined
      : await ExportFile.open(plan.file, plan.path, kept?.bytes ?? (plan.replaces ? 0 : undefined))
  const write = (text: string) => (file === undefined ? plan.output.text(text) : file.write(text))
  let block = (kept?.bytes ?? 0) > 0 ? '' : headerLine(format)
  return {
    async add(entries) {
      for (const entry of entries) {
        block += exportLine(format, entry)
        if (block.length < blockChars) continue
        await write(block)
        block = ''
      }
    },
    async finish() {
      if (block !== '') await write(block)
      await file?.finish()
    },
    close: async () => file?.close(),
  }
}

/** Opens a Parquet destination. Errors: `cli.file_exists`, `cli.file_failed`, `cli.peer_missing`. */
export async function openParquet(plan: SinkPlan, version: string): Promise<ExportSink> {
  const { file, path, output, replaces } = plan
  const createdBy = `OrbitKV ${version}`
  if (file === '-') {
    const encoder = await ParquetEncoder.open((bytes) => output.bytes(bytes), createdBy)
    return {
      add: (entries) => encoder.add(entries),
      // Omit the footer after an interruption, so that the output cannot be mistaken for a complete file.
      finish: async (isWhole) => (isWhole ? encoder.finish() : undefined),
      close: async () => undefined,
    }
  }
  if (!replaces && (await pathExists(path))) throw cliErrors.file_exists({ file })
  const partialPath = `${path}.partial`
  const encoder = await ParquetEncoder.open((bytes) => partial.write(bytes), createdBy)
  const partial = await ExportFile.open(`${file}.partial`, partialPath, 0)
  let isNamed = false
  return {
    add: (entries) => encoder.add(entries),
    async finish(isWhole) {
      if (!isWhole) return
      await encoder.finish()
      await partial.finish()
      await rename(partialPath, path)
      isNamed = true
    },
    async close() {
      await partial.close()
      if (!isNamed) await rm(partialPath, { force: true })
    },
  }
}

/**
 * Formats entries as lines of a file, and finds where an interrupted export resumes.
 *
 * Invariants: `orbit import` reads every line back as the same entry. A truncated file is resumed after its last
 * complete record. Only a tail that could be a partial record is removed, so a file that is not an export is rejected
 * and left unchanged.
 */

import { type FileHandle, open } from 'node:fs/promises'
import { exactText } from '@orbitkv/base/text'
import { syncHandle } from '@orbitkv/runtime'
import { cliErrors } from './errors.ts'
import { csvLine, escapeCell, isFormula } from './formats/csv.ts'
import { jsonFromBytes, textFromBytes } from './formats/encoding.ts'
import type { Entry } from './formats/mapping.ts'
import { recordBytesMax } from './formats/window.ts'
import { type Format, RecordReader, recordError } from './records.ts'
import type { FileSource } from './source.ts'

const csvColumns = ['key', 'value', 'encoding', 'expires_at']
/** Control characters that a terminal interprets and a spreadsheet drops. */
const control = /[^\P{Cc}\t\r\n]/u

/** The line before the first record; empty for NDJSON. */
export function headerLine(format: Format): string {
  return format === 'csv' ? csvLine(csvColumns) : ''
}

export function exportLine(format: Format, { key, value, expiresAt }: Entry): string {
  if (format === 'ndjson') {
    const expiry = expiresAt > 0 ? { expires_at: expiresAt } : {}
    return `${JSON.stringify({ key: jsonFromBytes(key), value: jsonFromBytes(value), ...expiry })}\n`
  }
  const expiry = expiresAt > 0 ? String(expiresAt) : ''
  const keyText = exactText(key)
  const valueText = exactText(value)
  if (keyText === undefined || valueText === undefined || control.test(keyText) || control.test(valueText))
    return csvLine([textFromBytes(key, 'base64'), textFromBytes(value, 'base64'), 'base64', expiry])
  if (!isFormula(keyText) && !isFormula(valueText)) return csvLine([keyText, valueText, 'utf8', expiry])
  return csvLine([escapeCell(keyText), escapeCell(valueText), 'escaped', expiry])
}

/** The part of an existing file that a resumed export retains: its size, record count and last key. */
export interface Kept {
  readonly bytes: number
  readonly records: number
  readonly lastKey: Uint8Array | undefined
}

/**
 * Finds the last complete record of an export. Errors: `cli.bad_record` or `cli.key_needed` if the file is not an
 * export.
 */
export async function findEnd(source: FileSource, format: Format): Promise<Kept> {
  const header = headerLine(format)
  if (source.bytes < header.length && header.startsWith(await textOf(source, 0, source.bytes)))
    return { bytes: 0, records: 0, lastKey: undefined }
  const mapping = { key: undefined, keyTemplate: undefined, separator: ':', value: undefined }
  const reader = await RecordReader.open(
    { file: source.name, format, delimiter: ',', headerLine: 1, mapping, valueBytesMax: undefined },
    (offset) => source.blocks(offset),
  )
  let kept: Kept = { bytes: reader.position.offset, records: 0, lastKey: undefined }
  try {
    for (;;) {
      const step = reader.next()
      if (step === undefined) {
        if (!(await reader.more())) return kept
        continue
      }
      const { offset, records } = reader.position
      if ('entry' in step && (offset < source.bytes || (await textOf(source, offset - 1, 1)) === '\n')) {
        kept = { bytes: offset, records, lastKey: step.entry.key }
        continue
      }
      if (await isPartialRecord(source, format, kept.bytes)) return kept
      if ('entry' in step) return kept
      throw recordError(source.name, { ...step, advice: 'only a file written by orbit export can be resumed' })
    }
  } finally {
    await reader.close()
  }
}

/** Whether the bytes after `offset` could be one truncated record. */
async function isPartialRecord(source: FileSource, format: Format, offset: number): Promise<boolean> {
  const bytes = source.bytes - offset
  if (bytes > recordBytesMax) return false
  const tail = await textOf(source, offset, bytes)
  return !tail.includes('\n') || (format === 'csv' && tail.split('"').length % 2 === 0)
}

async function textOf(source: FileSource, offset: number, bytes: number): Promise<string> {
  const parts: Buffer[] = []
  let left = bytes
  if (left === 0) return ''
  for await (const block of source.blocks(offset)) {
    const part = Buffer.from(block).subarray(0, left)
    parts.push(part)
    left -= part.length
    if (left === 0) break
  }
  return Buffer.concat(parts).toString('latin1')
}

/** The output file of an export. Callers await each write before starting the next. */
export class ExportFile {
  readonly #name: string
  readonly #handle: FileHandle

  private constructor(name: string, handle: FileHandle) {
    this.#name = name
    this.#handle = handle
  }

  /**
   * Opens the file for writing after its first `keep` bytes, and discards the rest. If `keep` is undefined, the file
   * must not exist.
   */
  static async open(name: string, path: string, keep: number | undefined): Promise<ExportFile> {
    try {
      if (keep !== undefined && keep > 0) {
        const cut = await open(path, 'r+')
        await cut.truncate(keep).finally(() => cut.close())
        return new ExportFile(name, await open(path, 'a'))
      }
      return new ExportFile(name, await open(path, keep === undefined ? 'wx' : 'w'))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') throw cliErrors.file_exists({ file: name }, error)
      throw fileFailed(name, error)
    }
  }

  async write(data: string | Uint8Array): Promise<void> {
    try {
      await this.#handle.appendFile(data)
    } catch (error) {
      throw fileFailed(this.#name, error)
    }
  }

  /** Syncs the output if it is a regular file. */
  async finish(): Promise<void> {
    try {
      if ((await this.#handle.stat()).isFile()) await syncHandle(this.#handle)
    } catch (error) {
      throw fileFailed(this.#name, error)
    }
  }

  async close(): Promise<void> {
    await this.#handle.close()
  }
}

export function fileFailed(file: string, error: unknown): Error {
  const { code, message } = error as NodeJS.ErrnoException
  return cliErrors.file_failed({ file, reason: code ?? message }, error)
}

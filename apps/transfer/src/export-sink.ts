/** The destination of an export. A file is written as `FILE.partial`, and gets its name only once it is complete and synced. */

import { type FileHandle, open, realpath, rename, rm, stat, truncate } from 'node:fs/promises'
import { dirname } from 'node:path'
import { KiB } from '@orbitkv/base'
import { realDisk, syncHandle } from '@orbitkv/runtime'
import { cliErrors } from './errors.ts'
import { findEnd, type Kept, nothingKept } from './export.ts'
import { csvRow, type Format, jsonLine, type Origin, preambleOf } from './formats/exported.ts'
import type { TableWriter } from './formats/field-table.ts'
import type { Entry } from './formats/mapping.ts'
import { ParquetEncoder } from './formats/parquet.ts'
import type { KeyspaceDefinition } from './keyspaces/definition.ts'
import { pathExists } from './path-exists.ts'

const blockChars = 256 * KiB

interface Encoder {
  add(entries: readonly Entry[], origin: Origin | undefined): Promise<void>
  /** `isWhole` is false if the export has stopped before it had read every entry. */
  finish(isWhole: boolean): Promise<void>
}

export interface ExportSink extends Encoder {
  /** What a resumed export already has. */
  readonly kept: Kept
  close(): Promise<void>
}

export interface SinkPlan {
  /** The name given on the command line; `-` for standard output. */
  readonly file: string
  readonly path: string
  readonly format: Format | 'parquet'
  readonly keyspaces: readonly KeyspaceDefinition[]
  /** Set for a CSV file with a column for each field. */
  readonly table?: TableWriter | undefined
  readonly output: { bytes(bytes: Uint8Array): Promise<void> }
  /** What to do if the file exists. */
  readonly existing: 'refuse' | 'replace' | 'resume'
  readonly version: string
}

/** Errors: `cli.file_exists`, `cli.file_failed`, `cli.peer_missing`, and those of `findEnd`. */
export async function openSink(plan: SinkPlan): Promise<ExportSink> {
  const { file, format, keyspaces, output } = plan
  let write = (bytes: Uint8Array): Promise<void> => output.bytes(bytes)
  const parquet = format === 'parquet' && (await ParquetEncoder.open((bytes) => write(bytes), plan.version, keyspaces))
  if (file === '-') {
    const { add, finish } = parquet || lineEncoder(plan, '', write)
    return { kept: nothingKept, add, finish, close: async () => undefined }
  }
  const failed = (error: unknown): never => {
    throw fileFailed(file, error)
  }
  const { kept, handle, partial, path } = await openFile(plan).catch((error) =>
    error.errno ? failed(error) : Promise.reject(error),
  )
  write = (bytes) => handle.appendFile(bytes).catch(failed)
  // Without the mark, Excel reads a CSV file in the system's code page.
  const mark = format === 'csv' ? '\ufeff' : ''
  const encoder = parquet || lineEncoder(plan, kept.bytes > 0 ? undefined : mark, write)
  return {
    kept,
    add: encoder.add,
    async finish(isWhole) {
      await encoder.finish(isWhole)
      if (partial === undefined) return
      await syncHandle(handle).catch(failed)
      if (!isWhole) return
      await rename(partial, path).catch(failed)
      await realDisk().syncDirectory(dirname(path))
    },
    async close() {
      await handle.close()
      // Nothing can continue a Parquet file.
      if (parquet && partial !== undefined) await rm(partial, { force: true })
    },
  }
}

/** `partial` is undefined for a pipe or a device, which has no name to give. */
async function openFile(plan: SinkPlan): Promise<{ kept: Kept; handle: FileHandle; partial?: string; path: string }> {
  const { file, format, existing } = plan
  const old = (await pathExists(plan.path)) ? await stat(plan.path) : undefined
  if (old !== undefined && existing === 'refuse') throw cliErrors.file_exists({ file })
  if (old?.isFile() === false) return { kept: nothingKept, handle: await open(plan.path, 'w'), path: plan.path }
  const path = old === undefined ? plan.path : await realpath(plan.path)
  const partial = `${path}.partial`
  const resumed = existing !== 'resume' ? undefined : (await pathExists(partial)) ? partial : old && path
  const name = resumed === partial ? `${file}.partial` : file
  const kept = resumed === undefined ? nothingKept : await findEnd(name, resumed, format as Format, plan.keyspaces)
  if (resumed === path) await rename(path, partial)
  if (kept.bytes > 0) await truncate(partial, kept.bytes)
  const handle = await open(partial, kept.bytes > 0 ? 'a' : 'w')
  if (old !== undefined) await handle.chmod(old.mode)
  return { kept, handle, partial, path }
}

/** `start` precedes the preamble. It is undefined if the file has both already. */
function lineEncoder(
  { format, keyspaces, table }: SinkPlan,
  start: string | undefined,
  write: (bytes: Uint8Array) => Promise<void>,
): Encoder {
  let block = start === undefined ? '' : start + (table?.header ?? preambleOf(format as Format, keyspaces))
  let isLineOpen = format === 'ndjson' && block !== ''
  async function flush(): Promise<void> {
    if (block !== '') await write(Buffer.from(block))
    block = ''
  }
  return {
    async add(entries, origin) {
      for (const entry of entries) {
        const line =
          table?.rowOf(entry) ??
          (format === 'csv' ? csvRow(entry, origin, keyspaces.length > 0) : jsonLine(entry, origin))
        block += isLineOpen ? `,${line.slice(1)}` : line
        isLineOpen = false
        if (block.length >= blockChars) await flush()
      }
    },
    finish(isWhole) {
      if (isLineOpen && isWhole) block += '}\n'
      return flush()
    },
  }
}

export function fileFailed(file: string, error: unknown): Error {
  const { code, message } = error as NodeJS.ErrnoException
  return cliErrors.file_failed({ file, reason: code ?? message }, error)
}

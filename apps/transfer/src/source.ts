/**
 * The input of an import: a seekable file, or standard input.
 *
 * Blocks are read on demand, so a slow store applies backpressure and nothing accumulates in memory.
 */

import { createHash, type Hash } from 'node:crypto'
import { type FileHandle, open } from 'node:fs/promises'
import { KiB } from '@orbitkv/base'
import { cliErrors } from './errors.ts'

const blockBytes = 256 * KiB

export interface Source {
  /** The name given on the command line. */
  readonly name: string
  /** The size when it was opened; undefined for standard input and for decoded text. */
  readonly bytes: number | undefined
  /** Blocks starting at `offset`. The caller owns each block. */
  blocks(offset: number): AsyncIterable<Uint8Array>
  close(): Promise<void>
}

export function inputSource(input: AsyncIterable<Uint8Array>): Source {
  return { name: 'standard input', bytes: undefined, blocks: () => input, close: async () => undefined }
}

/** Opens a file. Throws `cli.file_missing` for a directory or an unreadable file. */
export async function fileSource(name: string, path: string): Promise<FileSource> {
  let handle: FileHandle | undefined
  try {
    handle = await open(path, 'r')
    const { size } = await handle.stat()
    await handle.read(Buffer.alloc(1), 0, 1, 0)
    return new FileSource(name, handle, size)
  } catch (error) {
    await handle?.close()
    const { code, message } = error as NodeJS.ErrnoException
    throw cliErrors.file_missing({ file: name, reason: code ?? message }, error)
  }
}

export class FileSource implements Source {
  readonly name: string
  readonly bytes: number
  readonly #handle: FileHandle

  constructor(name: string, handle: FileHandle, bytes: number) {
    this.name = name
    this.bytes = bytes
    this.#handle = handle
  }

  async *blocks(offset: number): AsyncGenerator<Uint8Array> {
    for (let position = offset; ; ) {
      const block = Buffer.allocUnsafe(blockBytes)
      const { bytesRead } = await this.#handle.read(block, 0, blockBytes, position)
      if (bytesRead === 0) return
      yield block.subarray(0, bytesRead)
      position += bytesRead
    }
  }

  async close(): Promise<void> {
    await this.#handle.close()
  }
}

/** The running SHA-256 of the first `bytes` bytes of a source, and how many of those bytes exist. */
export async function hashPrefix(source: Source, bytes: number): Promise<{ hash: Hash; found: number }> {
  const hash = createHash('sha256')
  let found = 0
  for await (const block of source.blocks(0)) {
    const part = block.subarray(0, bytes - found)
    hash.update(part)
    found += part.length
    if (found === bytes) break
  }
  return { hash, found }
}

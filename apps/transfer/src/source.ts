/** The input of an import: a file, a pipe or standard input, which is read on demand, unpacked and decoded. */

import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { KiB, messageOf, OrbitError } from '@orbitkv/base'
import { isGzip, markedEncoding } from './charset.ts'
import { cliErrors } from './errors.ts'

const blockBytes = 64 * KiB

export type Blocks = AsyncIterable<Uint8Array>

export interface Source {
  /** The name given on the command line. */
  readonly name: string
  /** The size of a regular file. It is undefined for a pipe, which can be read only once. */
  readonly bytes: number | undefined
  blocks(): Blocks
}

export function inputSource(input: Blocks): Source {
  return { name: 'standard input', bytes: undefined, blocks: () => input }
}

/** Throws `cli.file_missing`, here or while the file is read. */
export async function fileSource(name: string, path: string): Promise<Source> {
  function refuse(error: NodeJS.ErrnoException): never {
    throw cliErrors.file_missing({ file: name, reason: error.code ?? error.message }, error)
  }
  const status = await stat(path).catch(refuse)
  async function* blocks(): Blocks {
    try {
      yield* createReadStream(path, { highWaterMark: blockBytes })
    } catch (error) {
      refuse(error as Error)
    }
  }
  return { name, bytes: status.isFile() ? status.size : undefined, blocks }
}

/** Unpacks gzip. `head` has the first bytes of the result. Errors: `cli.source_failed`. */
export async function unpacked(source: Source): Promise<{ head: Buffer; blocks: Blocks; isPacked: boolean }> {
  const raw = await peek(source.blocks())
  async function* gunzip(): Blocks {
    try {
      // The callback can ignore errors, because iterating over the last stream of the pipeline throws them.
      yield* pipeline(Readable.from(raw.blocks), createGunzip({ chunkSize: blockBytes }), () => undefined)
    } catch (error) {
      if (error instanceof OrbitError) throw error
      throw cliErrors.source_failed({ source: source.name, reason: `invalid gzip data (${messageOf(error)})` }, error)
    }
  }
  return isGzip(raw.head) ? { ...(await peek(gunzip())), isPacked: true } : { ...raw, isPacked: false }
}

/**
 * The text of a source as UTF-8, and its size if that is known. A byte order mark overrules `encoding`. UTF-8 passes unchecked,
 * so that the parser can name the line of an invalid byte. Errors: `cli.not_utf8_file`, `cli.source_failed`.
 */
export async function textOf(source: Source, encoding = 'utf-8'): Promise<{ blocks: Blocks; bytes?: number }> {
  const { head, blocks, isPacked } = await unpacked(source)
  const decoder = decoderOf(markedEncoding(head) ?? encoding)
  if (decoder.encoding === 'utf-8') return { blocks, ...(!isPacked && source.bytes && { bytes: source.bytes }) }
  function decode(block?: Uint8Array): Buffer {
    try {
      return Buffer.from(decoder.decode(block, { stream: block !== undefined }))
    } catch (error) {
      const problem = `not valid ${decoder.encoding}`
      throw cliErrors.not_utf8_file({ file: source.name, problem, advice: 'check --encoding' }, error)
    }
  }
  async function* decoded(): Blocks {
    for await (const block of blocks) yield decode(block)
    yield decode()
  }
  return { blocks: decoded() }
}

function decoderOf(label: string): InstanceType<typeof TextDecoder> {
  try {
    return new TextDecoder(label, { fatal: true })
  } catch {
    const fault = 'unknown encoding; examples are windows-1252, iso-8859-2 and shift_jis'
    throw cliErrors.flag_invalid({ flag: '--encoding', given: label, fault, command: 'import' })
  }
}

async function peek(input: Blocks): Promise<{ head: Buffer; blocks: Blocks }> {
  const rest = input[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  for (let read = await rest.next(); !read.done; read = await rest.next()) {
    head = Buffer.concat([head, read.value])
    if (head.length >= 8) break
  }
  async function* blocks(): Blocks {
    try {
      yield head
      yield* { [Symbol.asyncIterator]: () => rest }
    } finally {
      await rest.return?.()
    }
  }
  return { head, blocks: blocks() }
}

/**
 * Presents a source as UTF-8 text, decompressing gzip and converting other encodings. Offsets count decoded bytes, so
 * reading such a file from an offset decodes it from the start.
 */

import { pipeline, Readable } from 'node:stream'
import { TextDecoder } from 'node:util'
import { createGunzip } from 'node:zlib'
import { KiB } from '@orbitkv/base'
import { binaryKind, isGzip, signatureBytes, utf16Of } from './charset.ts'
import { cliErrors } from './errors.ts'
import type { Source } from './source.ts'

type Blocks = AsyncIterable<Uint8Array>

/**
 * Wraps a source so that it yields UTF-8. `encoding` is a WHATWG label such as `windows-1252`; UTF-16 is detected
 * without one. Errors: `cli.not_utf8_file`, `cli.source_failed`.
 */
export async function decodedSource(raw: Source, encoding: string | undefined): Promise<Source> {
  const { source, head } = await uncompressed(raw)
  const kind = binaryKind(head)
  if (kind !== undefined) throw cliErrors.not_utf8_file({ file: raw.name, ...kind })
  const label = utf16Of(head) ?? canonical(encoding ?? 'utf-8')
  return label === 'utf-8' ? source : transformed(source, (blocks) => decode(raw.name, label, blocks))
}

/** Decompresses gzip, detected by its signature. `head` has the first bytes of the result. */
export async function uncompressed(raw: Source): Promise<{ source: Source; head: Buffer }> {
  const { source, head } = await peek(raw)
  return isGzip(head) ? peek(transformed(source, (blocks) => gunzip(raw.name, blocks))) : { source, head }
}

function canonical(label: string): string {
  try {
    return new TextDecoder(label).encoding
  } catch {
    const fault = 'unknown encoding; examples are windows-1252, iso-8859-2 and shift_jis'
    throw cliErrors.flag_invalid({ flag: '--encoding', given: label, fault, command: 'import' })
  }
}

/** Reads the first bytes. The returned source replays them on its first read, since a pipe cannot be read twice. */
async function peek(source: Source): Promise<{ source: Source; head: Buffer }> {
  const blocks = source.blocks(0)[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < signatureBytes) {
    const { done, value } = await blocks.next()
    if (done === true) break
    head = Buffer.concat([head, value])
  }
  let isFirstRead = true
  async function* read(offset: number): Blocks {
    if (!isFirstRead || offset > 0) return yield* source.blocks(offset)
    isFirstRead = false
    yield head
    yield* { [Symbol.asyncIterator]: () => blocks }
  }
  return { head, source: { name: source.name, bytes: source.bytes, blocks: read, close: () => source.close() } }
}

function transformed(source: Source, transform: (blocks: Blocks) => Blocks): Source {
  async function* read(offset: number): Blocks {
    let skip = offset
    for await (const block of transform(source.blocks(0))) {
      if (block.length > skip) yield block.subarray(skip)
      skip = Math.max(0, skip - block.length)
    }
  }
  return { name: source.name, bytes: undefined, blocks: read, close: () => source.close() }
}

async function* gunzip(name: string, blocks: Blocks): Blocks {
  try {
    // The callback can ignore errors, because iterating over the last stream of the pipeline throws them.
    yield* pipeline(
      Readable.from(blocks, { objectMode: false }),
      createGunzip({ chunkSize: 256 * KiB }),
      () => undefined,
    )
  } catch (error) {
    throw cliErrors.source_failed({ source: name, reason: `invalid gzip data (${(error as Error).message})` }, error)
  }
}

async function* decode(name: string, encoding: string, blocks: Blocks): Blocks {
  const decoder = new TextDecoder(encoding, { fatal: true })
  const convert = (block?: Uint8Array): Buffer => {
    try {
      return Buffer.from(decoder.decode(block, { stream: block !== undefined }))
    } catch (error) {
      throw cliErrors.not_utf8_file({ file: name, problem: `not valid ${encoding}`, advice: 'check --encoding' }, error)
    }
  }
  for await (const block of blocks) yield convert(block)
  yield convert()
}

/**
 * Replica snapshots: the files of a store's committed state as one byte stream, verified by sender and receiver.
 *
 * An install writes the manifest last, so an interrupted one leaves a directory that does not open as a store.
 * Spec: docs/formats/replica-v1.md
 */

import { MiB } from '@orbitkv/base'
import { crc32c, decodeText, encodeText } from '@orbitkv/bytes'
import { engineErrors, type Fault, type FilesHold, type HeldFile, type LogSnapshot } from '@orbitkv/engine'
import {
  type Disk,
  makeDurableDirectory,
  type RandomUint32,
  readOrZerosAsync,
  realRandomUint32,
  WriteBack,
} from '@orbitkv/runtime'
import { dropsCopied } from '../held-files.ts'
import { entriesOf, logDirectoryOf, shardDirectoryOf } from '../layout.ts'
import { newStoreId, writeManifest } from '../manifest.ts'
import { FileCheck } from '../recovery/file-check.ts'
import { storeFilePath } from '../recovery/restore.ts'
import { commitSegmentManifest, stageSegmentManifest } from '../segment-manifest.ts'
import { formatVersion } from '../segments/format.ts'
import { decodeHeader, encodeHeader } from '../segments/segment.ts'
import { installTableFiles } from '../table-files.ts'
import { createCommitMark } from './commit-mark.ts'

/** `OBn1` in stream order, followed by the header's length and checksum. */
const magic = 0x316e424f
const prefixBytes = 12
const chunkBytes = 1 * MiB
const headerBytesMax = 64 * MiB

interface Header extends Pick<FilesHold, 'position' | 'time' | 'contents'> {
  readonly files: readonly Omit<HeldFile, 'path'>[]
}

export function exportSnapshot(disk: Disk, hold: FilesHold, damaged: (fault: Fault) => Error): LogSnapshot {
  const { position, revision, time, contents, files } = hold
  const header: Header = { position, time, contents, files: files.map(({ path: _, ...file }) => file) }
  const text = encodeText(JSON.stringify(header))
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield new Uint8Array(Uint32Array.of(magic, text.length, crc32c(0, text, 0, text.length)).buffer)
    for (let offset = 0; offset < text.length; offset += chunkBytes) {
      yield new Uint8Array(text.subarray(offset, offset + chunkBytes))
    }
    for (const file of files) yield* readFile(disk, file, dropsCopied(file, bytes), damaged)
  }
  const stream = chunks()
  const release = async (): Promise<void> => {
    await stream.return(undefined)
    await hold.release()
  }
  const bytes = files.reduce(
    (sum, file) => sum + file.bytes + (file.kind === 'table' ? 4 : 0),
    prefixBytes + text.length,
  )
  return { position, revision, bytes, chunks: stream, release }
}

async function* readFile(
  disk: Disk,
  held: HeldFile,
  drops: boolean,
  damaged: (fault: Fault) => Error,
): AsyncGenerator<Uint8Array> {
  const check = new FileCheck(held, 0)
  const file = disk.open(held.path, 'read')
  let checksum = 0
  try {
    for (let offset = 0; offset < held.bytes; offset += chunkBytes) {
      const chunk = new Uint8Array(Math.min(chunkBytes, held.bytes - offset))
      const read = await readOrZerosAsync(file, chunk, 0, chunk.length, offset)
      if (read < chunk.length)
        throw damaged({ file: held.path, offset: offset + read, problem: 'the file is truncated' })
      const fault = check.take(chunk) ?? (offset + read === held.bytes ? check.end() : undefined)
      if (fault !== undefined) throw damaged({ file: held.path, ...fault })
      if (held.kind === 'table') checksum = crc32c(checksum, chunk, 0, chunk.length)
      yield chunk
    }
    if (drops) await file.dropCached(0, held.bytes)
    if (held.kind === 'table') yield new Uint8Array(Uint32Array.of(checksum).buffer)
  } finally {
    file.close()
  }
}

/**
 * Creates a replica in a new or empty directory from the chunks of `exportSnapshot`, however they were split on the way.
 * Throws `engine.bad_snapshot`; after any failure the caller removes what was written.
 */
export async function installSnapshot(
  disk: Disk,
  path: string,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  randomUint32: RandomUint32 = realRandomUint32,
): Promise<void> {
  if (entriesOf(disk, path).length > 0) throw badSnapshot(`${path} is not empty`)
  const [shardDirectory, logDirectory] = [shardDirectoryOf(path), logDirectoryOf(path)]
  // Create the shard directory first. Until the manifest exists, it stops the path from being opened as a new store.
  for (const directory of [path, shardDirectory, logDirectory]) await makeDurableDirectory(disk, directory)
  const stream = new ChunkReader(chunks)
  try {
    const { position, time, contents: held, files } = await readHeader(stream)
    const { table, ...contents } = held
    // The replica gets its own store id: its files will diverge from the sender's, and backups identify files by it.
    const storeId = newStoreId(randomUint32)
    for (const file of files) {
      await writeFile(disk, { ...file, path: storeFilePath(path, file.kind, file.number) }, stream, storeId)
    }
    if (await stream.hasMore()) throw badSnapshot('bytes follow its last file')
    if (contents.generation > 0) {
      await stageSegmentManifest(disk, shardDirectory, storeId, contents)
      await commitSegmentManifest(disk, shardDirectory)
    }
    if (table !== undefined) await installTableFiles(disk, path, table)
    await createCommitMark(disk, logDirectory, position)
    await writeManifest(disk, path, {
      format: formatVersion,
      storeId,
      createdAt: time,
      shards: 1,
      backend: table?.backend,
    })
  } finally {
    await stream.close()
  }
}

async function readHeader(stream: ChunkReader): Promise<Header> {
  const [found, length = 0, checksum] = new Uint32Array((await stream.read(prefixBytes)).buffer)
  if (found !== magic || length === 0 || length > headerBytesMax) throw badSnapshot('unknown format')
  const text = await stream.read(length)
  if (crc32c(0, text, 0, length) !== checksum) throw badSnapshot('header checksum mismatch')
  const header = JSON.parse(decodeText(text)) as Header
  for (const { kind, number, bytes } of header.files) {
    // Validate the kind and number, because they become part of a file path.
    const isSegment = (kind === 'log' || kind === 'sorted') && bytes % 8 === 0
    const isValid = (isSegment || kind === 'table') && Number.isSafeInteger(number)
    if (!isValid) throw badSnapshot('invalid file list')
  }
  return header
}

async function writeFile(disk: Disk, held: HeldFile, stream: ChunkReader, storeId: string): Promise<void> {
  const check = new FileCheck(held, 0)
  const file = disk.open(held.path, 'create')
  const output = new WriteBack(file)
  let checksum = 0
  try {
    for (let offset = 0; offset < held.bytes; offset += chunkBytes) {
      const chunk = await stream.read(Math.min(chunkBytes, held.bytes - offset))
      const fault = check.take(chunk) ?? (offset + chunk.length === held.bytes ? check.end() : undefined)
      if (fault !== undefined) throw badSnapshot(`segment ${held.number} is damaged at byte ${fault.offset}`)
      if (held.kind === 'table') checksum = crc32c(checksum, chunk, 0, chunk.length)
      else if (offset === 0) {
        const header = decodeHeader(held.path, chunk, chunk.length)
        if ('problem' in header) throw badSnapshot(header.problem)
        encodeHeader(chunk, { ...header, storeId })
      }
      output.write(chunk, 0, chunk.length, offset)
      await output.backlog
    }
    if (held.kind === 'table' && new Uint32Array((await stream.read(4)).buffer)[0] !== checksum) {
      throw badSnapshot(`table file ${held.number} is damaged`)
    }
    await file.sync()
  } finally {
    file.close()
  }
}

/** Reads exact lengths from chunks of any size. */
class ChunkReader {
  readonly #chunks: AsyncIterator<Uint8Array> | Iterator<Uint8Array>
  #rest: Uint8Array = new Uint8Array(0)

  constructor(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>) {
    this.#chunks = Symbol.asyncIterator in chunks ? chunks[Symbol.asyncIterator]() : chunks[Symbol.iterator]()
  }

  async hasMore(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const next = await this.#chunks.next()
      if (next.done === true) return false
      this.#rest = next.value
    }
    return true
  }

  async read(length: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(length)
    for (let filled = 0; filled < length; ) {
      if (!(await this.hasMore())) throw badSnapshot('it is truncated')
      const part = this.#rest.subarray(0, length - filled)
      bytes.set(part, filled)
      filled += part.length
      this.#rest = this.#rest.subarray(part.length)
    }
    return bytes
  }

  async close(): Promise<void> {
    await this.#chunks.return?.()
  }
}

function badSnapshot(problem: string): Error {
  return engineErrors.bad_snapshot({ problem })
}

/**
 * Encodes RESP2 or RESP3 replies directly into the chunk that will be sent.
 *
 * One writer serves all connections of a server; `begin` and `end` bracket the replies for one connection. `mark` and
 * `rewind` discard a partial reply, so a command that fails midway sends only its error.
 *
 * Invariants: nothing is sent between `begin` and `end`. A reply that would exceed the connection's output limit throws
 * `OutputLimitReached` before the memory is allocated.
 */

import { copyBytes, encodeText } from '@orbitkv/bytes'
import type { BufferPool } from './buffers.ts'
import type { Copier } from './copier.ts'
import { formatDouble } from './doubles.ts'
import { int64CharsMax, writeAscii, writeInteger } from './numbers.ts'
import { Chunk, type SliceOwner, type SliceSource, Slices } from './output.ts'

export type ProtocolVersion = 2 | 3

export interface ReplyOwner extends SliceOwner {
  protocol: ProtocolVersion
}

/** A position saved by `mark`. */
export interface SavedMark {
  readonly slices: number
  readonly end: number
}

/** Thrown when a reply would exceed the connection's output limit. The connection must be closed. */
export class OutputLimitReached extends Error {
  override readonly name = 'OutputLimitReached'
}

/** The encoding methods available to commands. */
export type Reply = Omit<ReplyWriter<ReplyOwner>, 'slices' | 'begin' | 'end' | 'close' | 'copy' | 'attach'>

/** The type byte, the length and its CRLF, and the CRLF after the payload. */
const headerBytesMax = 1 + int64CharsMax + 2 + 2
/** Up to this size, a loop is faster than creating the view that the built-in copy needs. */
const wordCopyBytesMax = 320
const carriageReturn = 0x0d
const lineFeed = 0x0a

/** The writer reads these limits each time it needs them, so changes take effect immediately. */
export interface OutputLimits {
  /** The maximum unsent bytes for one connection. */
  readonly outputBytesMax: number
}

/** Error reply counts, in total and by prefix. */
export interface ErrorStats {
  errorReplies: number
  readonly errors?: Map<string, number>
}

/** The maximum number of distinct error prefixes that are counted. Scripts can return arbitrary ones. */
const errorNamesMax = 128

/** The prefixes of the server's own errors. They are always counted, and only they may appear in the metrics. */
export const ownErrorNames: ReadonlySet<string> = new Set([
  ...['ERR', 'WRONGTYPE', 'EXECABORT', 'NOPROTO', 'INVALIDOBJ', 'NOGROUP', 'BUSYGROUP', 'BUSYKEY', 'UNBLOCKED'],
  ...[
    'NOAUTH',
    'WRONGPASS',
    'NOPERM',
    'DENIED',
    'NOSCRIPT',
    'BUSY',
    'NOTBUSY',
    'UNKILLABLE',
    'OOM',
    'MISCONF',
    'IOERR',
  ],
  ...['MOVED', 'ASK', 'CROSSSLOT', 'CLUSTERDOWN', 'TRYAGAIN', 'UNCERTAIN', 'NOREPLICAS', 'READONLY', 'LOADING'],
])

function countError(stats: ErrorStats, text: string): void {
  stats.errorReplies++
  const { errors } = stats
  if (errors === undefined) return
  const name = text.split(' ', 1)[0]
  const known = errors.get(name)
  if (known !== undefined || errors.size < errorNamesMax || ownErrorNames.has(name)) errors.set(name, (known ?? 0) + 1)
}

export class ReplyWriter<Owner extends ReplyOwner> {
  /**
   * The output encoded in the current event-loop turn. The reply gate (connection/gate.ts) takes it at the end of each
   * turn.
   */
  slices = new Slices<Owner>()
  /** Whether the running command has replied with an error. The executor clears it after each command. */
  hasFailed = false
  readonly #pool: BufferPool
  readonly #limits: OutputLimits
  readonly #stats: ErrorStats
  #chunk: Chunk
  #bytes: Uint8Array
  #position = 0
  #sliceStart = 0
  #owner: Owner | undefined
  #isVersion3 = false
  #markedSlices = 0
  #markedEnd = 0

  /** Counts the error replies in `stats`. */
  constructor(pool: BufferPool, limits: OutputLimits, stats: ErrorStats) {
    this.#stats = stats
    this.#pool = pool
    this.#limits = limits
    this.#chunk = new Chunk(pool, 0)
    this.#bytes = this.#chunk.bytes
  }

  begin(owner: Owner): void {
    this.#owner = owner
    this.hasFailed = false
    this.#isVersion3 = owner.protocol === 3
    // Everything has been sent, so reuse the chunk from its start while it is still in the CPU cache.
    if (this.#chunk.slices === 0) this.#position = 0
    this.#sliceStart = this.#position
    this.mark()
  }

  /** Switches protocol after HELLO. */
  useProtocol(version: ProtocolVersion): void {
    this.#isVersion3 = version === 3
  }

  end(): void {
    this.#closeSlice()
    this.#owner = undefined
  }

  /**
   * Drops any output that has not been taken and returns the writer's memory to the pool. The writer must not be used
   * again.
   */
  close(): void {
    this.slices.truncate(0, 0)
    this.#chunk.isFull = true
    this.#chunk.reclaim()
  }

  /** Sets the point that `rewind` returns to. */
  mark(): void {
    this.#closeSlice()
    const { slices } = this
    this.#markedSlices = slices.count
    this.#markedEnd = slices.count === 0 ? 0 : slices.ends[slices.count - 1]
  }

  /** Returns the current mark, so that it can be restored after later calls to `mark`. */
  saveMark(): SavedMark {
    return { slices: this.#markedSlices, end: this.#markedEnd }
  }

  /** Restores a mark saved by `saveMark`. */
  restoreMark({ slices, end }: SavedMark): void {
    this.#markedSlices = slices
    this.#markedEnd = end
  }

  /** Discards everything encoded since `mark`. */
  rewind(): void {
    this.#position = this.#sliceStart
    this.slices.truncate(this.#markedSlices, this.#markedEnd)
  }

  ok(): void {
    this.raw(okReply)
  }

  /** `text` is one line of ASCII. */
  status(text: string): void {
    this.#ensure(text.length + 3)
    this.#bytes[this.#position] = 0x2b
    this.#position = writeAscii(this.#bytes, this.#position + 1, text)
    this.#endLine()
  }

  /** `text` must start with an error prefix such as `ERR`. Line breaks are replaced by spaces. */
  error(text: string): void {
    countError(this.#stats, text)
    this.hasFailed = true
    const line = encodeText(`-${text.replace(/[\r\n]/g, ' ')}`)
    this.raw(line)
    this.#ensure(2)
    this.#endLine()
  }

  integer(value: number | bigint): void {
    this.#header(0x3a, value)
  }

  null(): void {
    this.raw(this.#isVersion3 ? null3Reply : nullBulkReply)
  }

  /** Encodes `bytes[start, end)` as a bulk string. `words` is an optional 32-bit view of the same bytes, as in `RecordView`. */
  bulk(bytes: Uint8Array, start: number, end: number, words?: Uint32Array): void {
    const length = end - start
    // Reserve space for the whole of a small value, so that it is not split across chunks.
    this.#ensure(headerBytesMax + (length <= this.#bytes.length >> 2 ? length : 0))
    this.#bytes[this.#position] = 0x24
    this.#position = writeInteger(this.#bytes, this.#position + 1, length)
    this.#endLine()
    const freeBytes = this.#bytes.length - this.#position
    if (words !== undefined && length <= wordCopyBytesMax && length + 4 <= freeBytes) {
      this.#copyWords(bytes, words, start, end)
    } else if (length + 2 <= freeBytes) {
      copyBytes(this.#bytes, this.#position, bytes, start, end)
      this.#position += length
    } else {
      this.#copyAcrossChunks(bytes, start, end)
      this.#ensure(2)
    }
    this.#endLine()
  }

  /** Copies `bytes[start, end)` four bytes at a time. It may overwrite up to three bytes past the end of the copy. */
  #copyWords(bytes: Uint8Array, words: Uint32Array, start: number, end: number): void {
    const { view } = this.#chunk
    let from = start
    let to = this.#position
    for (; (from & 3) !== 0 && from < end; from++, to++) this.#bytes[to] = bytes[from]
    for (; from < end; from += 4, to += 4) view.setUint32(to, words[from >>> 2], true)
    this.#position += end - start
  }

  bulkText(text: string): void {
    const bytes = encodeText(text)
    this.bulk(bytes, 0, bytes.length)
  }

  /** Encodes an integer as a bulk string. */
  bulkInteger(value: number | bigint): void {
    this.bulkText(value.toString())
  }

  /** Encodes human-readable text: a `txt` verbatim string in RESP3, a bulk string in RESP2. */
  verbatim(text: string): void {
    if (!this.#isVersion3) {
      this.bulkText(text)
      return
    }
    const bytes = encodeText(`txt:${text}`)
    this.#header(0x3d, bytes.length)
    this.#copyAcrossChunks(bytes, 0, bytes.length)
    this.#ensure(2)
    this.#endLine()
  }

  /** The null that replaces an array, for example when a blocking command times out. */
  nullArray(): void {
    this.raw(this.#isVersion3 ? null3Reply : nullArrayReply)
  }

  /** Encodes a double; a bulk string in RESP2. */
  double(value: number): void {
    this.doubleText(formatDouble(value))
  }

  /** Like `double`, for a value that is already formatted. */
  doubleText(text: string): void {
    if (!this.#isVersion3) {
      this.bulkText(text)
      return
    }
    this.#ensure(text.length + 3)
    this.#bytes[this.#position] = 0x2c
    this.#position = writeAscii(this.#bytes, this.#position + 1, text)
    this.#endLine()
  }

  boolean(value: boolean): void {
    if (this.#isVersion3) this.raw(value ? trueReply : falseReply)
    else this.integer(value ? 1 : 0)
  }

  /** Encodes an integer of any length, given as text. Line breaks are replaced by spaces. */
  bigNumber(text: string): void {
    const line = text.replace(/[\r\n]/g, ' ')
    if (this.#isVersion3) this.raw(encodeText(`(${line}\r\n`))
    else this.bulkText(line)
  }

  /** Starts an out-of-band push message; an array in RESP2. */
  push(count: number): void {
    this.#header(this.#isVersion3 ? 0x3e : 0x2a, count)
  }

  get isVersion3(): boolean {
    return this.#isVersion3
  }

  array(count: number): void {
    this.#header(0x2a, count)
  }

  /** Starts a map of `count` pairs; a flat array of twice that length in RESP2. */
  map(count: number): void {
    if (this.#isVersion3) this.#header(0x25, count)
    else this.#header(0x2a, count * 2)
  }

  set(count: number): void {
    this.#header(this.#isVersion3 ? 0x7e : 0x2a, count)
  }

  /** Appends bytes that are already encoded. */
  raw(bytes: Uint8Array): void {
    this.copy(bytes, 0, bytes.length)
  }

  /** Like `raw`, for `bytes[start, end)`. */
  copy(bytes: Uint8Array, start: number, end: number, copier?: Copier): void {
    if (end - start > this.#bytes.length - this.#position) {
      this.#copyAcrossChunks(bytes, start, end)
      return
    }
    if (copier === undefined) copyBytes(this.#bytes, this.#position, bytes, start, end)
    else copier.copy(this.#bytes, this.#position, bytes, start, end)
    this.#position += end - start
  }

  /**
   * Appends a reply by reference, without allocating. `source` is a pre-encoded reply or a placeholder for one that
   * arrives later.
   */
  attach(source: SliceSource): void {
    this.#closeSlice()
    this.slices.add(this.#owner as Owner, source, 0, source.bytes.length)
  }

  #header(type: number, value: number | bigint): void {
    this.#ensure(headerBytesMax)
    this.#bytes[this.#position] = type
    this.#position = writeInteger(this.#bytes, this.#position + 1, value)
    this.#endLine()
  }

  #endLine(): void {
    this.#bytes[this.#position] = carriageReturn
    this.#bytes[this.#position + 1] = lineFeed
    this.#position += 2
  }

  /** Copies bytes across as many chunks as needed. */
  #copyAcrossChunks(bytes: Uint8Array, start: number, end: number): void {
    let from = start
    while (from < end) {
      const freeBytes = this.#bytes.length - this.#position
      if (freeBytes === 0) {
        this.#nextChunk(end - from)
        continue
      }
      const until = Math.min(end, from + freeBytes)
      copyBytes(this.#bytes, this.#position, bytes, from, until)
      this.#position += until - from
      from = until
    }
  }

  #ensure(bytes: number): void {
    if (bytes > this.#bytes.length - this.#position) this.#nextChunk(bytes)
  }

  /** Switches to a new chunk. */
  #nextChunk(bytesMin: number): void {
    const owner = this.#owner as Owner
    const openBytes = this.#position - this.#sliceStart
    if (owner.outputBytes + openBytes + bytesMin > this.#limits.outputBytesMax) throw new OutputLimitReached()
    this.#closeSlice()
    const previous = this.#chunk
    this.#chunk = new Chunk(this.#pool, bytesMin)
    this.#bytes = this.#chunk.bytes
    this.#position = 0
    this.#sliceStart = 0
    previous.isFull = true
    previous.reclaim()
  }

  #closeSlice(): void {
    if (this.#position > this.#sliceStart) {
      this.slices.add(this.#owner as Owner, this.#chunk, this.#sliceStart, this.#position)
    }
    this.#sliceStart = this.#position
  }
}

/** The error for an oversized reply on a connection that forwards several clients' commands, and so must not be closed. */
export const tooLargeReply: Uint8Array = encodeText('-ERR the reply exceeds the limit (outputBytesMax)\r\n')
const trueReply = encodeText('#t\r\n')
const falseReply = encodeText('#f\r\n')
const okReply = encodeText('+OK\r\n')
const nullBulkReply = encodeText('$-1\r\n')
const nullArrayReply = encodeText('*-1\r\n')
const null3Reply = encodeText('_\r\n')

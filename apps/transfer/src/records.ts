/**
 * Reads the records of a file as store entries by combining a parser with a mapping.
 *
 * Each step yields an entry or a rejected record, with its line number. The caller may stop after any step, and a new
 * reader can resume from that position.
 */

import type { Hash } from 'node:crypto'
import { KiB } from '@orbitkv/base'
import { counted } from '@orbitkv/base/text'
import { cliErrors } from './errors.ts'
import { looksNumeric, NumericColumns } from './formats/column-types.ts'
import { CsvParser } from './formats/csv.ts'
import { csvDialect, type DialectFlags, findColumn, isBlankRow, jsonLayout, newlineOf } from './formats/dialect.ts'
import { nestedArrayPath } from './formats/json-path.ts'
import { JsonStreamParser } from './formats/json-stream.ts'
import {
  csvMapping,
  type Entry,
  extraColumn,
  type Mapping,
  type MappingFlags,
  ndjsonMapping,
  sizeFault,
  untypedColumns,
  wantedColumns,
  widthTest,
} from './formats/mapping.ts'
import { jsonValuesMax, NdjsonParser } from './formats/ndjson.ts'
import {
  countBytes,
  isProblem,
  lineFeed,
  type Parser,
  type Problem,
  recordBytesMax,
  skipByteOrderMark,
  Window,
} from './formats/window.ts'
import { entryProblem } from './limits.ts'

export type Format = 'csv' | 'ndjson'

/** The dialect is detected from this many bytes or lines, whichever limit is reached first. */
const sampleBytes = 64 * KiB
const sampleLines = 50
const usualAdvice = 'correct it, or skip such records with --on-error skip'

export type RecordFault = Problem

export type Step = { readonly entry: Entry } | RecordFault

/** A reader's position, always between two records. */
export interface Position {
  /** Bytes from the start of the file. */
  readonly offset: number
  readonly line: number
  /** Records read so far, including rejected ones. */
  readonly records: number
  /** The lines of the rejected records, beyond the first line of each. */
  readonly joinedLines?: number | undefined
  /** The parts of keys whose surrounding spaces were trimmed. */
  readonly trimmed?: number | undefined
}

interface Tally {
  records: number
  joinedLines: number
  trimmed: number
}

/** The state needed to resume from an earlier reader's position. */
export interface Resumption {
  readonly position: Position
  /** The running SHA-256 of the file up to that position. */
  readonly hash: Hash
}

export interface RecordReaderOptions extends DialectFlags {
  readonly file: string
  readonly format: Format
  readonly mapping: MappingFlags
  /** The path of the JSON array that holds the records, if it is nested. */
  readonly arrayPath?: string | undefined
  readonly valueBytesMax: number | undefined
  /** For a typed keyspace: returns the key to store, or why the record is rejected. */
  readonly fitKey?: ((key: Uint8Array, isEncoded: boolean) => Uint8Array | string) | undefined
}

export class RecordReader {
  readonly #options: RecordReaderOptions
  readonly #lines: BoundParser
  readonly #window: Window
  readonly #blocks: AsyncIterator<Uint8Array>
  readonly #tally: Tally
  /** The first rejected record with a backslash before a quote. */
  #escapeLine: number | undefined
  #isFirstRejected = false
  #last: Pick<Problem, 'line' | 'raw'> = { line: 1, raw: new Uint8Array(0) }

  private constructor(
    options: RecordReaderOptions,
    lines: BoundParser,
    window: Window,
    blocks: AsyncIterator<Uint8Array>,
    tally: Tally,
  ) {
    this.#options = options
    this.#lines = lines
    this.#window = window
    this.#blocks = blocks
    this.#tally = tally
  }

  /**
   * Reads the header, if the format has one, and positions the reader at the first record, or at `from` if given.
   * Errors: `cli.bad_record` in the header, `cli.key_needed`, `cli.no_key_column`.
   */
  static async open(
    options: RecordReaderOptions,
    blocksFrom: (offset: number) => AsyncIterable<Uint8Array>,
    from?: Resumption,
  ): Promise<RecordReader> {
    const blocks = blocksFrom(0)[Symbol.asyncIterator]()
    const window = new Window()
    while (
      window.end < sampleBytes &&
      countBytes(window.bytes, lineFeed) < sampleLines &&
      (await fill(window, blocks))
    );
    skipByteOrderMark(window)
    const { records = 0, joinedLines = 0, trimmed = 0 }: Partial<Position> = from?.position ?? {}
    const tally = { records, joinedLines, trimmed }
    const counting = { ...options, mapping: { ...options.mapping, onTrim: () => tally.trimmed++ } }
    const lines = options.format === 'csv' ? await openCsv(counting, window, blocks) : openJson(counting, window)
    if (from === undefined) return new RecordReader(options, lines, window, blocks, tally)
    await blocks.return?.()
    const rest = blocksFrom(from.position.offset)[Symbol.asyncIterator]()
    return new RecordReader(
      options,
      lines.at(from.position.line),
      new Window(from.position.offset, from.hash),
      rest,
      tally,
    )
  }

  /** Notes for the user about the detected dialect and omitted columns. */
  get notes(): string[] {
    const { unused, doubtfulLine, strayLine } = this.#lines
    const notes = [...this.#lines.notes]
    if (doubtfulLine !== undefined)
      notes.push(`line ${doubtfulLine} suggests that the file has no quoting; if so, import it again with --no-quoting`)
    if (strayLine !== undefined)
      notes.push(
        `line ${strayLine} may be the rest of an earlier cell, since its quote closes no field; if so, double the quotes in that cell`,
      )
    if (unused.size > 0) notes.push(`--value leaves out ${[...unused].join(', ').slice(0, 1000)}`)
    return notes
  }

  /** The flags that the file may need. They are no notes, since a script may take any note for an omission. */
  get advice(): string[] {
    const { strayLine, nestedArray, numbers, numericHeaderLine } = this.#lines
    const escapeLine = this.#escapeLine ?? this.#lines.escapeLine
    const advice: string[] = []
    if (numericHeaderLine !== undefined)
      advice.push(
        `line ${numericHeaderLine} was read as the header, but has a number; for a file without a header, pass --columns`,
      )
    if (escapeLine !== undefined)
      advice.push(
        `line ${escapeLine} has a backslash before a quote; if it is an escape, import the file with --backslash-escapes`,
      )
    else if (strayLine !== undefined)
      advice.push(`if a backslash precedes the quotes before line ${strayLine}, pass --backslash-escapes`)
    if (nestedArray !== undefined && (this.#isFirstRejected || this.#tally.records === 1))
      advice.push(`if the records are nested in the array ${nestedArray}, import the file with --array ${nestedArray}`)
    return [...advice, ...(numbers?.advice ?? [])]
  }

  /** Where the next record begins. */
  get position(): Position {
    const { records, joinedLines, trimmed } = this.#tally
    return { offset: this.#window.offset, line: this.#lines.line, records, joinedLines, trimmed }
  }

  /** The SHA-256 of the file up to `position`, which is the current position or the one before it. */
  digest(position: Position): string {
    return this.#window.digest(position.offset)
  }

  /** Returns the next entry or rejected record, or undefined if the caller must first read input with `more`. */
  next(): Step | undefined {
    const step = this.#step()
    if (step === undefined) return undefined
    this.#tally.records++
    return 'problem' in step ? this.#counted(this.#advised(step)) : step
  }

  /** Names the flag that may make a rejected record readable. */
  #advised(fault: RecordFault): RecordFault {
    const { format, hasBackslashEscapes } = this.#options
    const { nestedArray } = this.#lines
    const { problem, line, raw, advice = usualAdvice } = fault
    if (
      format === 'csv' &&
      !hasBackslashEscapes &&
      Buffer.from(raw.buffer, raw.byteOffset, raw.length).includes('\\"')
    ) {
      this.#escapeLine ??= line
      return { ...fault, advice: `pass --backslash-escapes if a backslash escapes quotes; otherwise ${advice}` }
    }
    if (nestedArray === undefined || this.#tally.records > 1) return fault
    this.#isFirstRejected = true
    return {
      ...fault,
      problem: problem.startsWith('is not JSON') ? 'begins a JSON object that does not end on this line' : problem,
      advice: `pass --array ${nestedArray} if the records are nested in that array; otherwise ${advice}`,
    }
  }

  /** Returns a function that describes the entry that `next` has just returned as a rejected record, now or later. */
  rejecter(): (problem: string) => RecordFault {
    const { line } = this.#last
    const raw = Buffer.from(this.#last.raw)
    return (problem) => this.#counted({ problem, line, column: 1, raw })
  }

  #counted(fault: RecordFault): RecordFault {
    // A record with an open quote includes the file's last line end.
    this.#tally.joinedLines += countBytes(fault.raw.subarray(0, -1), this.#lines.newline)
    return fault
  }

  #step(): Step | undefined {
    const step = this.#lines.next(this.#window, this.#tally.records + 1)
    if (step === undefined) return undefined
    if ('problem' in step) return step
    const { line, raw } = step
    this.#last = step
    const key = this.#options.fitKey?.(step.entry.key, this.#lines.hasEncodedKeys)
    if (typeof key === 'string') return { problem: key, line, column: 1, raw }
    const entry = key === undefined ? step.entry : { ...step.entry, key }
    const problem = entryProblem(entry, this.#options.valueBytesMax)
    return problem === undefined ? { ...step, entry } : { problem, line, column: 1, raw }
  }

  /** Reads a block; false at the end of the file. */
  async more(): Promise<boolean> {
    if (this.#window.final) return false
    await fill(this.#window, this.#blocks)
    return true
  }

  async close(): Promise<void> {
    await this.#blocks.return?.()
  }
}

export function recordError(file: string, { line, column, problem, advice }: Omit<Problem, 'raw'>): Error {
  return cliErrors.bad_record({
    file,
    line,
    column,
    problem,
    advice: advice ?? usualAdvice,
  })
}

/**
 * Reads more blocks into the window, and returns false at the end of the file. For a long record it doubles the
 * buffered bytes each time, so that the record is copied and rescanned only a few times.
 */
async function fill(window: Window, blocks: AsyncIterator<Uint8Array>): Promise<boolean> {
  const pending = window.end - window.start
  const wanted = pending < sampleBytes ? 1 : Math.min(pending, recordBytesMax + 1 - pending)
  const parts: Uint8Array[] = []
  let isEnd = false
  for (let bytes = 0; bytes < Math.max(wanted, 1); ) {
    const { done, value } = await blocks.next()
    isEnd = done === true
    if (isEnd) break
    parts.push(value)
    bytes += value.length
  }
  if (parts.length > 0) window.add(...parts)
  window.final = isEnd
  return !isEnd
}

type Mapped = { readonly entry: Entry; readonly line: number; readonly raw: Uint8Array } | Problem

interface Findings {
  readonly newline: number
  /** Whether the file has the form of an export. */
  readonly hasEncodedKeys: boolean
  readonly notes: readonly string[]
  /** The line of a header that has a number, and so may be a record. */
  readonly numericHeaderLine?: number | undefined
  readonly unused: ReadonlySet<string>
  /** The path of an array of objects in the first JSON record. */
  readonly nestedArray?: string | undefined
  readonly numbers?: NumericColumns
}

/** A parser with its mapping. */
interface BoundParser extends Findings {
  readonly line: number
  readonly doubtfulLine: number | undefined
  readonly strayLine: number | undefined
  readonly escapeLine: number | undefined
  next(window: Window, number: number): Mapped | undefined
  /** Returns a parser with the same settings that resumes at `line`. Its input must start at a record boundary. */
  at(line: number): BoundParser
}

function bind<Record>(
  parser: Parser<Record>,
  again: (line: number) => Parser<Record>,
  mapping: Mapping<Record>,
  findings: Findings,
): BoundParser {
  return {
    ...findings,
    get line() {
      return parser.line
    },
    get doubtfulLine() {
      return parser.doubtfulLine
    },
    get strayLine() {
      return parser.strayLine
    },
    get escapeLine() {
      return parser.escapeLine
    },
    next(window, number) {
      for (;;) {
        const parsed = parser.next(window)
        if (parsed === undefined || isProblem(parsed)) return parsed
        const { record, line, raw } = parsed
        if (Array.isArray(record) && isBlankRow(record)) continue
        const mapped = mapping(record, number)
        if ('fault' in mapped) return { problem: mapped.fault, line, column: columnOf(record, mapped.field), raw }
        if (Array.isArray(record)) findings.numbers?.observe(record)
        return { entry: mapped, line, raw }
      }
    },
    at: (line) => bind(again(line), again, mapping, findings),
  }
}

/** The column at which a field starts. Exact only for an unquoted, single-line CSV record. */
function columnOf(record: unknown, field: number): number {
  if (!Array.isArray(record)) return 1
  return record.slice(0, Math.max(field, 0)).reduce((column: number, text: string) => column + text.length + 1, 1)
}

function sampleOf({ bytes, start }: Window): Buffer {
  return bytes.subarray(start, start + sampleBytes)
}

function openJson({ mapping, arrayPath, valueBytesMax = 0 }: RecordReaderOptions, window: Window): BoundParser {
  const sample = sampleOf(window)
  const newline = newlineOf(sample)
  const layout = arrayPath === undefined ? jsonLayout(sample) : 'array'
  // Each JSON value takes at least two bytes, so this limit admits every record that is small enough to store.
  const valuesMax = Math.max(jsonValuesMax, valueBytesMax / 2)
  const parser = (line: number, isResumed: boolean) =>
    layout === 'lines'
      ? new NdjsonParser(line, newline, valuesMax)
      : new JsonStreamParser({ line, newline, valuesMax, isArray: layout === 'array', arrayPath, isResumed })
  const unused = new Set<string>()
  const hasEncodedKeys = (mapping.key ?? mapping.keyTemplate) === undefined
  return bind(parser(1, false), (line) => parser(line, true), ndjsonMapping(mapping, unused), {
    newline,
    notes: [],
    unused,
    hasEncodedKeys,
    nestedArray: arrayPath === undefined ? nestedArrayPath(sample) : undefined,
  })
}

async function openCsv(
  options: RecordReaderOptions,
  window: Window,
  blocks: AsyncIterator<Uint8Array>,
): Promise<BoundParser> {
  const { file, mapping, columns, hasBackslashEscapes } = options
  const isWhole = window.final && window.end - window.start <= sampleBytes
  const { delimiter, newline, headerLine } = csvDialect(sampleOf(window), isWhole, wantedColumns(mapping), options)
  for (let line = 1; line < headerLine && (window.start < window.end || !window.final); ) {
    const end = window.find(newline, window.start)
    const isFound = end < window.end
    window.consume(isFound ? end + 1 : end)
    if (isFound) line++
    else if (!window.final) await fill(window, blocks)
  }
  const quoting = options.hasNoQuoting ? 'none' : 'usual'
  const newParser = (line: number) => new CsvParser(delimiter, line, newline, quoting, hasBackslashEscapes)
  const parser = newParser(headerLine)
  const hasHeader = columns === undefined || options.headerLine !== undefined
  let header = hasHeader ? parser.next(window) : undefined
  while (hasHeader && header === undefined && !window.final) {
    await fill(window, blocks)
    header = parser.next(window)
  }
  if (columns !== undefined) header = { record: columns, line: headerLine, raw: new Uint8Array(0) }
  const refuse = (problem: string, advice: string) =>
    recordError(file, { line: header?.line ?? 1, column: 1, problem, advice })
  const otherHeader = 'correct the header, or name its line with --header-line; for a file without one, pass --columns'
  if (header === undefined) throw refuse('there is no header line', 'add one that names the columns')
  if (isProblem(header)) throw recordError(file, { advice: otherHeader, ...header })
  // Without --value, the names are part of every value.
  const tooLarge = mapping.value === undefined ? sizeFault(header.record, options.valueBytesMax) : undefined
  if (tooLarge !== undefined) throw refuse(`the header is too large: ${tooLarge.fault}`, otherHeader)
  const fits = widthTest(header.record)
  parser.fits = fits
  const parserAt = (line: number) => Object.assign(newParser(line), { fits })
  const seen = new Set<string>()
  for (const name of header.record.map((column) => column.trim())) {
    if (name !== '' && seen.has(name))
      throw refuse(`the header names ${JSON.stringify(name.slice(0, 60))} twice`, otherHeader)
    seen.add(name)
  }
  const unused = new Set<string>()
  const mapRow = csvMapping(file, header.record, mapping, unused, options.valueBytesMax)
  const extra = extraColumn(header.record, mapping)
  if (extra !== undefined)
    throw refuse(`the column ${JSON.stringify(extra.slice(0, 60))} would be lost`, 'keep whole records with --key key')
  const notes: string[] = []
  if (columns === undefined && options.headerLine === undefined && headerLine > 1)
    notes.push(`skipped ${counted(headerLine - 1, 'line')} above the header; --header-line overrides this`)
  if (options.delimiter === undefined && delimiter !== ',')
    notes.push(`the delimiter is ${JSON.stringify(delimiter)}; --delimiter overrides this`)
  const hasEncodedKeys =
    (mapping.key ?? mapping.keyTemplate) === undefined && findColumn(header.record, 'encoding') >= 0
  const numbers = new NumericColumns(header.record, untypedColumns(header.record, mapping))
  const numericHeaderLine = columns === undefined && header.record.some(looksNumeric) ? header.line : undefined
  return bind(parser, parserAt, mapRow, { newline, notes, unused, hasEncodedKeys, numbers, numericHeaderLine })
}

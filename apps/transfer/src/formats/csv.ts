/**
 * Reads CSV and TSV with csv-parse, and stops at the first row that another dialect would read differently.
 *
 * Without a flag, a file either quotes as RFC 4180 does, or has no quoted cell, so that its quotes are text. A backslash
 * escapes nothing. A malformed quote is fatal, because nothing tells where the next record begins.
 */

import { isUtf8 } from 'node:buffer'
import { formatBytes } from '@orbitkv/base'
import { type CsvError, Parser as Library, type Options } from 'csv-parse'
import {
  fatal,
  lineFeed,
  notUtf8,
  type Parsed,
  type Parser,
  type Problem,
  recordBytesMax,
  type Window,
} from './window.ts'

const [quote, backslash, carriageReturn] = [0x22, 0x5c, 0x0d]
const fieldsMax = 65_536

/** A cell is null if it was `\N` under --backslash-escapes. */
export type Cells = readonly (string | null)[]

export interface Dialect {
  readonly delimiter: string
  /** `cells`: a quote at the start of a cell quotes it, and any other is text. `none`: every quote is text. */
  readonly quoting?: 'cells' | 'none' | undefined
  readonly hasEscapes?: boolean | undefined
  /** Whether the spaces around unquoted cells are padding. */
  readonly isPadded?: boolean
  /** Whether the file is known to follow RFC 4180, as an export does. */
  readonly isStandard?: boolean
  readonly hasQuotedHeader?: boolean
}

export function optionsOf({ delimiter, quoting, isPadded = false }: Dialect, lineEnd: string): Options {
  return {
    delimiter,
    record_delimiter: [...new Set(['\r\n', '\n', lineEnd])],
    quote: quoting === 'none' ? false : '"',
    relax_quotes: quoting === 'cells',
    relax_column_count: true,
    trim: isPadded,
    ignore_last_delimiters: fieldsMax + 1,
  }
}

interface Row {
  readonly cells: string[]
  /** The file offset behind its line end. */
  readonly end: number
}

/** Collects the rows of each block as the library finds them. */
class Collector extends Library {
  readonly found: Row[] = []
  /** The file offset of its first block. */
  base = 0
  failure: CsvError | undefined

  override push(cells: string[] | null): boolean {
    return cells === null || this.found.push({ cells, end: this.base + this.info.bytes }) > 0
  }

  feed(block: Buffer, isLast: boolean): void {
    const done = (error?: Error | null): void => {
      this.failure ??= (error ?? undefined) as CsvError | undefined
    }
    this._transform(block, 'utf8', done)
    if (isLast) this._flush(done)
  }
}

const escapes = new Map(Object.entries({ b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v', 0: '\0', Z: '\x1a' }))
const nameTheDialect =
  'pass --backslash-escapes for the text format of PostgreSQL, MySQL or ClickHouse, --quoting for the CSV of PostgreSQL or SQLite and the files of a spreadsheet, or --no-quoting if all quotes and backslashes are text'

export class CsvParser implements Parser<Cells> {
  readonly #dialect: Dialect
  #line: number
  #library: Collector | undefined
  #taken = 0
  /** The file offset up to which the library has read. */
  #fedTo = 0
  #isFlushed = false
  /** What the file has shown so far: a quoted cell, or a quote inside an unquoted one. */
  #quotes: 'quoted' | 'bare' | undefined
  readonly #cell: RegExp
  #split: { readonly raw: Uint8Array; readonly quoted: readonly boolean[] } | undefined

  constructor(dialect: Dialect, line: number) {
    const delimiter = `\\x${dialect.delimiter.charCodeAt(0).toString(16).padStart(2, '0')}`
    this.#cell = new RegExp(`${delimiter} *((?:"[^"]*")+)?[^${delimiter}]*`, 'g')
    this.#dialect = dialect
    this.#line = line
  }

  next(window: Window): Parsed<Cells> | undefined {
    const row = (this.#library === undefined && this.#plainRow(window)) || this.#parsedRow(window)
    if (row === undefined) return this.#stopped(this.#library?.failure, window)
    const { cells, end } = row
    const { bytes, start, newline } = window
    window.consume(start + end - window.offset)
    let last = window.start - Number(bytes[window.start - 1] === lineFeed)
    while (last > start && bytes[last - 1] === carriageReturn) last--
    const raw = bytes.subarray(start, last)
    const line = this.#line++
    let [hasQuote, hasBackslash, bits] = [false, false, 0]
    for (let at = start; at < last; at++) {
      const byte = bytes[at]
      bits |= byte
      if (byte === quote) hasQuote = true
      else if (byte === backslash) hasBackslash = true
      else if (byte === newline) this.#line++
    }
    if (bits > 0x7f && !isUtf8(raw)) return { ...notUtf8, line, column: 1, raw }
    if (cells.length > fieldsMax) return { problem: `has more than ${fieldsMax} fields`, line, column: 1, raw }
    const doubt = hasQuote || hasBackslash ? this.#doubt(cells, raw, hasBackslash) : undefined
    if (doubt !== undefined) return fatal(line, doubt, nameTheDialect)
    if (hasQuote) this.#quotes ??= 'quoted'
    return { record: hasBackslash && this.#dialect.hasEscapes ? cells.map(this.#unescape) : cells, line, raw }
  }

  /** Whether a cell is known to be text, as a quoted one is. A writer that quotes its header and a whole row says nothing by that. */
  isQuoted(raw: Uint8Array, index: number): boolean {
    const { quoting, hasQuotedHeader } = this.#dialect
    if (quoting === 'none' || this.#quotes !== 'quoted' || !raw.includes(quote)) return false
    if (this.#split?.raw !== raw) {
      const cells = (this.#dialect.delimiter + (raw as Buffer).toString('latin1')).matchAll(this.#cell)
      const quoted = Array.from(cells, ([, inQuotes]) => inQuotes !== undefined)
      this.#split = { raw, quoted: hasQuotedHeader && quoted.every(Boolean) ? [] : quoted }
    }
    return this.#split.quoted[index] === true
  }

  /** Until a file has a quote, splitting its lines is enough, and takes a fifth off the time of an import. */
  #plainRow({ bytes, start, offset, lineEnd }: Window): Row | undefined {
    const { delimiter, isPadded, hasEscapes } = this.#dialect
    if (isPadded || hasEscapes || (lineEnd !== '\n' && lineEnd !== '\r\n')) return undefined
    const end = bytes.indexOf(lineFeed, start)
    const text = end < 0 ? '"' : bytes.toString('utf8', start, bytes[end - 1] === carriageReturn ? end - 1 : end)
    return text.includes('"')
      ? undefined
      : { cells: text.split(delimiter, fieldsMax + 1), end: offset + end + 1 - start }
  }

  #parsedRow(window: Window): Row | undefined {
    if (this.#library === undefined && !window.final && !window.bytes.includes(window.newline, window.start))
      return undefined
    const library = this.#library ?? this.#begin(window)
    if (this.#taken === library.found.length && library.failure === undefined) this.#feed(library, window)
    return this.#taken < library.found.length ? library.found[this.#taken++] : undefined
  }

  #begin(window: Window): Collector {
    const quoting = this.#quotes === 'bare' ? 'none' : this.#dialect.quoting
    this.#fedTo = window.offset
    this.#taken = 0
    this.#isFlushed = false
    this.#library = new Collector(optionsOf({ ...this.#dialect, quoting }, window.lineEnd))
    this.#library.base = window.offset
    return this.#library
  }

  #feed(library: Collector, window: Window): void {
    if (this.#isFlushed) return
    this.#taken = library.found.length = 0
    let block = window.bytes.subarray(window.start + this.#fedTo - window.offset)
    if (this.#dialect.hasEscapes) block = this.#hide(block, window.final)
    this.#fedTo += block.length
    this.#isFlushed = window.final
    library.feed(block, window.final)
  }

  /** The library knows no escapes outside quotes, so each escaped separator becomes an escape of the same length. */
  #hide(block: Buffer, isLast: boolean): Buffer {
    const hidden: Record<string, string> = { '\n': 'n', '\r': 'r', '"': '\x01', [this.#dialect.delimiter]: '\x02' }
    const text = block
      .toString('latin1')
      .replace(/\\(.?)/gs, (all, char) => (char === '' ? (isLast ? all : '') : `\\${hidden[char] ?? char}`))
    return Buffer.from(text, 'latin1')
  }

  readonly #unescape = (cell: string): string | null => {
    if (cell === '\\N') return null
    return cell.replace(/\\(.)/gs, (all, char) => {
      if (char === '\x01' || char === '\x02') return char === '\x01' ? '"' : this.#dialect.delimiter
      return escapes.get(char) ?? (char === '\\' || char === "'" ? char : all)
    })
  }

  #doubt(cells: readonly string[], raw: Buffer, hasBackslash: boolean): string | undefined {
    const { delimiter, quoting, hasEscapes, isStandard } = this.#dialect
    if (quoting !== undefined || isStandard) return undefined
    const isBare = this.#quotes === 'bare'
    if (isBare && cells.some((cell) => cell.trimStart()[0] === '"'))
      return 'a cell begins with a quote, but the file also has a quote inside an unquoted cell'
    if (hasEscapes) return undefined
    if (delimiter !== '\t' && !hasBackslash) return undefined
    const text = raw.toString()
    const escape = delimiter === '\t' ? /\\([\\bfnrtv0N\t]|$)/.exec(text)?.[0] : cells.find((cell) => cell === '\\N')
    if (escape !== undefined || (isBare && text.includes('\\"')))
      return `${(escape ?? '\\"').trim()} may be a backslash escape`
    if (delimiter !== '\t' || isBare) return undefined
    if (cells.some((cell) => /[\r\n]/.test(cell)) && text.includes('"')) return 'a quoted cell spans several lines'
    return text.includes('"') ? 'the quotes around a cell may be a part of its text' : undefined
  }

  #stopped(failure: CsvError | undefined, window: Window): Parsed<Cells> | undefined {
    if (failure?.code === 'INVALID_OPENING_QUOTE' && this.#quotes === undefined && !this.#dialect.isStandard) {
      this.#quotes = 'bare'
      this.#begin(window)
      return this.next(window)
    }
    if (failure !== undefined) return this.#malformed(failure)
    if (window.end - window.start <= recordBytesMax) return undefined
    const advice = 'look for a missing quote, pass --no-quoting if all quotes are text, or remove the record'
    return fatal(this.#line, `the record is larger than ${formatBytes(recordBytesMax)}`, advice)
  }

  #malformed({ code }: CsvError): Problem {
    const problem =
      code === 'CSV_QUOTE_NOT_CLOSED'
        ? 'a quote is opened and never closed'
        : code === 'INVALID_OPENING_QUOTE'
          ? 'there is a quote inside an unquoted cell, which may be the rest of an earlier quoted one'
          : 'there is text after a closing quote'
    const escaping = this.#dialect.hasEscapes
      ? 'leave out --backslash-escapes if backslashes are text, or pass'
      : 'or pass --backslash-escapes if quotes are written as \\",'
    const quoting =
      code === 'CSV_QUOTE_NOT_CLOSED' || this.#dialect.quoting ? '' : '--quoting if this quote is text, or '
    return fatal(this.#line, problem, `correct it, ${escaping} ${quoting}--no-quoting if all quotes are text`)
  }
}

/**
 * Streams the objects of a JSON array, or a sequence of pretty-printed objects. Objects that span lines are compacted.
 * The array may lie inside an object, whose other members are skipped. Broken structure is fatal, because the next object cannot be found reliably.
 */

import { formatBytes } from '@orbitkv/base'
import { JsonPathScanner } from './json-path.ts'
import { compactJson, isJsonSpace, valueEnd } from './json-text.ts'
import { type JsonRecord, parseObject } from './ndjson.ts'
import { countBytes, isProblem, type Parsed, type Parser, type Problem, recordBytesMax, type Window } from './window.ts'

export interface JsonStreamOptions {
  readonly line: number
  readonly newline: number
  readonly valuesMax: number
  readonly isArray: boolean
  /** The path of the array in each top-level object, such as `data.items`. */
  readonly arrayPath?: string | undefined
  /**
   * True when an import resumes, so that the input starts right after an object instead of at the start of the file.
   */
  readonly isResumed: boolean
}

type State = 'outside' | 'element' | 'separator'

/** The punctuation that each state accepts. Arrays may follow each other, as in concatenated files. */
const transitions: Readonly<Record<State, Readonly<Record<string, State>>>> = {
  outside: { '[': 'element' },
  element: { ']': 'outside' },
  separator: { ',': 'element', ']': 'outside' },
}

export class JsonStreamParser implements Parser<JsonRecord> {
  readonly #options: JsonStreamOptions
  readonly #scanner: JsonPathScanner
  #state: State
  /** Whether the current top-level object has had the array of `arrayPath`. */
  #hasArray: boolean
  line: number

  constructor(options: JsonStreamOptions) {
    this.#options = options
    this.#state = options.isArray && options.isResumed ? 'separator' : 'outside'
    this.#scanner = new JsonPathScanner(options.isResumed ? options.arrayPath : undefined)
    this.#hasArray = options.isResumed
    this.line = options.line
  }

  next(window: Window): Parsed<JsonRecord> | undefined {
    const { isArray, arrayPath, newline } = this.#options
    for (; window.start < window.end; window.consume(window.start + 1)) {
      const byte = window.bytes[window.start]
      const char = String.fromCharCode(byte)
      if (byte === newline) this.line++
      if (arrayPath !== undefined && this.#state === 'outside') {
        if (this.#seek(byte)) continue
        if (!']}'.includes(char)) return this.#fatal(`unexpected ${JSON.stringify(char)} outside the JSON object`)
        return { ...this.#fatal(`there is no array at ${arrayPath}`), advice: 'correct --array' }
      }
      if (isJsonSpace(byte)) continue
      const next = isArray ? transitions[this.#state][char] : undefined
      if (next !== undefined) this.#state = next
      else if (!',]}'.includes(char) && (!isArray || this.#state === 'element')) return this.#object(window)
      else return this.#fatal(`unexpected ${JSON.stringify(char)} between JSON objects`)
    }
    if (!window.final) return undefined
    if (this.#state !== 'outside') return this.#fatal('the JSON array is not closed')
    return this.#scanner.depth > 0 ? this.#fatal('the file ends inside a JSON value') : undefined
  }

  /** Takes a byte outside the array of `arrayPath`. Returns false if a top-level value turns out to lack that array. */
  #seek(byte: number): boolean {
    const scanner = this.#scanner
    if (scanner.depth === 0 && isJsonSpace(byte)) return true
    if (scanner.depth === 0) this.#hasArray = false
    if (scanner.arrayAt(byte) === this.#options.arrayPath) {
      this.#state = 'element'
      this.#hasArray = true
    } else scanner.step(byte)
    return scanner.depth > 0 || this.#hasArray
  }

  #object(window: Window): Parsed<JsonRecord> | undefined {
    const { isArray, newline, valuesMax } = this.#options
    const { bytes, start } = window
    const end = valueEnd(bytes, start)
    if (end === undefined) {
      if (window.final) return this.#fatal('the file ends inside a JSON value')
      if (window.end - start <= recordBytesMax) return undefined
      return this.#fatal(`the JSON value is larger than ${formatBytes(recordBytesMax)}`)
    }
    const raw = bytes.subarray(start, end)
    const line = this.line
    this.line += countBytes(raw, newline)
    window.consume(end)
    if (isArray) this.#state = 'separator'
    const parsed: Parsed<JsonRecord> = parseObject(raw, line, valuesMax) ?? {
      problem: 'is not JSON',
      line,
      column: 1,
      raw,
    }
    if (isProblem(parsed)) return { ...parsed, column: 1 }
    return this.line === line ? parsed : { record: { fields: parsed.record.fields, text: compactJson(raw) }, line, raw }
  }

  #fatal(problem: string): Problem {
    return { problem, advice: 'correct the file', isFatal: true, line: this.line, column: 1, raw: new Uint8Array(0) }
  }
}

/**
 * Streams the objects of a JSON array, or a sequence of pretty-printed objects. Objects that span lines are compacted.
 * Broken structure is fatal, because the next object cannot be found reliably.
 */

import { formatBytes } from '@orbitkv/base'
import { compactJson, isJsonSpace, valueEnd } from './json-text.ts'
import { type JsonRecord, parseObject } from './ndjson.ts'
import { countBytes, isProblem, type Parsed, type Parser, type Problem, recordBytesMax, type Window } from './window.ts'

export interface JsonStreamOptions {
  readonly line: number
  readonly newline: number
  readonly valuesMax: number
  readonly isArray: boolean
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
  #state: State
  line: number

  constructor(options: JsonStreamOptions) {
    this.#options = options
    this.#state = options.isArray && options.isResumed ? 'separator' : 'outside'
    this.line = options.line
  }

  next(window: Window): Parsed<JsonRecord> | undefined {
    const { isArray, newline } = this.#options
    for (; window.start < window.end; window.consume(window.start + 1)) {
      const byte = window.bytes[window.start]
      if (byte === newline) this.line++
      if (isJsonSpace(byte)) continue
      const char = String.fromCharCode(byte)
      const next = isArray ? transitions[this.#state][char] : undefined
      if (next !== undefined) this.#state = next
      else if (!',]}'.includes(char) && (!isArray || this.#state === 'element')) return this.#object(window)
      else return this.#fatal(`unexpected ${JSON.stringify(char)} between JSON objects`)
    }
    return window.final && this.#state !== 'outside' ? this.#fatal('the JSON array is not closed') : undefined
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

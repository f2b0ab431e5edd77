/**
 * Streams the objects of a JSON array, a sequence of pretty-printed objects, or the members of one object. Objects that span
 * lines are compacted. The array may lie inside an object, whose other members are skipped. Broken structure is fatal, because
 * the next object cannot be found reliably.
 */

import { formatBytes } from '@orbitkv/base'
import { JsonPathScanner } from './json-path.ts'
import { colonAfter, compactJson, isJsonSpace, valueEnd } from './json-text.ts'
import { type JsonRecord, parseObject } from './ndjson.ts'
import {
  countBytes,
  fatal,
  isProblem,
  type Parsed,
  type Parser,
  type Problem,
  recordBytesMax,
  type Window,
} from './window.ts'

export interface JsonStreamOptions {
  readonly valuesMax: number
  /** Under `members`, each member of the file's one object is a record with `key` and `value`. */
  readonly layout: 'array' | 'sequence' | 'members'
  /** The path of the array in each top-level object, such as `data.items`. */
  readonly arrayPath?: string | undefined
}

type State = 'outside' | 'element' | 'separator' | 'closed'

/** The punctuation that each state accepts. Arrays may follow each other, as in concatenated files. */
const transitions: Record<JsonStreamOptions['layout'], Partial<Record<State, Readonly<Record<string, State>>>>> = {
  array: { outside: { '[': 'element' }, element: { ']': 'outside' }, separator: { ',': 'element', ']': 'outside' } },
  members: { outside: { '{': 'element' }, element: { '}': 'closed' }, separator: { ',': 'element', '}': 'closed' } },
  sequence: {},
}

export class JsonStreamParser implements Parser<JsonRecord> {
  readonly #options: JsonStreamOptions
  readonly #scanner = new JsonPathScanner()
  #state: State = 'outside'
  /** Whether the current top-level object has had the array of `arrayPath`. */
  #hasArray = false
  line = 1

  constructor(options: JsonStreamOptions) {
    this.#options = options
  }

  next(window: Window): Parsed<JsonRecord> | undefined {
    const { layout, arrayPath } = this.#options
    for (; window.start < window.end; window.consume(window.start + 1)) {
      const byte = window.bytes[window.start]
      const char = String.fromCharCode(byte)
      if (byte === window.newline) this.line++
      if (arrayPath !== undefined && this.#state === 'outside') {
        if (this.#seek(byte)) continue
        if (!']}'.includes(char)) return this.#fatal(`unexpected ${JSON.stringify(char)} outside the JSON object`)
        return { ...this.#fatal(`there is no array at ${arrayPath}`), advice: 'correct --array' }
      }
      if (isJsonSpace(byte)) continue
      const next = transitions[layout][this.#state]?.[char]
      if (next !== undefined) this.#state = next
      else if (this.#state === 'closed') return fatal(this.line, 'has a second object', 'name the key with --key')
      else if (!',]}'.includes(char) && (layout === 'sequence' || this.#state === 'element'))
        return this.#object(window)
      else return this.#fatal(`unexpected ${JSON.stringify(char)} between JSON objects`)
    }
    if (!window.final) return undefined
    if (this.#state !== 'outside' && this.#state !== 'closed')
      return this.#fatal(`the JSON ${layout === 'array' ? 'array' : 'object'} is not closed`)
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
    const { layout, valuesMax } = this.#options
    const { bytes, start, newline } = window
    const colon = layout === 'members' ? colonAfter(bytes, start) : start - 1
    const end = colon === undefined ? undefined : valueEnd(bytes, colon + 1)
    if (end === undefined) {
      if (window.final) return this.#fatal('the file ends inside a JSON value')
      if (window.end - start <= recordBytesMax) return undefined
      return this.#fatal(`the JSON value is larger than ${formatBytes(recordBytesMax)}`)
    }
    const raw = bytes.subarray(start, end)
    const line = this.line
    this.line += countBytes(raw, newline)
    window.consume(end)
    if (layout !== 'sequence') this.#state = 'separator'
    const object = layout === 'members' ? pairOf(raw, colon! - start) : raw
    const parsed: Parsed<JsonRecord> = parseObject(object, line, valuesMax) ?? {
      problem: 'is not JSON',
      line,
      column: 1,
      raw,
    }
    if (isProblem(parsed)) return { ...parsed, column: 1, raw }
    const { fields, text } = parsed.record
    return { record: { fields, text: this.line === line ? text : compactJson(object) }, line, raw }
  }

  #fatal(problem: string): Problem {
    return fatal(this.line, problem, 'correct the file')
  }
}

/** Rewrites the member `"a": 1` as the object `{"key":"a","value": 1}`. */
function pairOf(member: Uint8Array, colon: number): Uint8Array {
  const parts = ['{"key":', member.subarray(0, colon), ',"value":', member.subarray(colon + 1), '}']
  return Buffer.concat(parts.map((part) => Buffer.from(part)))
}

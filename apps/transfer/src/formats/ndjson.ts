/**
 * Parses NDJSON: one JSON object per line. Blank lines are skipped; any other invalid line is reported with its
 * position.
 */

import { countWhile, formatBytes, KiB } from '@orbitkv/base'
import { exactText } from '@orbitkv/base/text'
import { measureJson } from './json-text.ts'
import { lineFeed, notUtf8, type Parsed, type Parser, recordBytesMax, type Window } from './window.ts'

/** Records up to this size skip the depth and value limits, since they are too small to exhaust memory or time. */
const smallRecordBytes = 64 * KiB
const depthMax = 32_768
/** The default limit on the JSON values in one record. Parsing costs up to 150 bytes of memory per value. */
export const jsonValuesMax = 600_000

export interface JsonRecord {
  readonly fields: Readonly<Record<string, unknown>>
  /** The object as written. */
  readonly text: string
}

export class NdjsonParser implements Parser<JsonRecord> {
  readonly #newline: number
  readonly #valuesMax: number
  #line: number
  #isInLongLine = false

  constructor(line = 1, newline = lineFeed, valuesMax = jsonValuesMax) {
    this.#line = line
    this.#newline = newline
    this.#valuesMax = valuesMax
  }

  get line(): number {
    return this.#line
  }

  next(window: Window): Parsed<JsonRecord> | undefined {
    while (window.start < window.end) {
      const { bytes, start, end } = window
      const lineEnd = window.find(this.#newline, start)
      const isComplete = lineEnd < end || window.final
      const isRest = this.#isInLongLine
      if (!isComplete && !isRest && end - start <= recordBytesMax) return undefined
      window.consume(Math.min(lineEnd + 1, end))
      this.#isInLongLine = !isComplete
      if (isRest) continue
      const raw = bytes.subarray(start, lineEnd)
      const line = this.#line++
      if (!isComplete) return { problem: `is larger than ${formatBytes(recordBytesMax)}`, line, column: 1, raw }
      const parsed = parseObject(raw, line, this.#valuesMax)
      if (parsed !== undefined) return parsed
    }
    return undefined
  }
}

/** Parses one JSON object, or describes why the text is not one. Returns undefined for blank text. */
export function parseObject(raw: Uint8Array, line: number, valuesMax: number): Parsed<JsonRecord> | undefined {
  if (raw.length > smallRecordBytes) {
    const { depth, values } = measureJson(raw)
    if (depth > depthMax) return { problem: `is nested more than ${depthMax} levels deep`, line, column: 1, raw }
    if (values > valuesMax) return { problem: `has more than ${valuesMax} JSON values`, line, column: 1, raw }
  }
  const whole = exactText(raw)
  if (whole === undefined) return { ...notUtf8, line, column: 1, raw }
  const text = whole.trim()
  if (text === '') return undefined
  let fields: unknown
  try {
    fields = JSON.parse(text)
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
    const column = raw.length > smallRecordBytes ? 1 : whole.indexOf(text) + firstInvalidIndex(text) + 1
    return { problem: `is not JSON (${reasonOf(error)})`, line, column, raw }
  }
  if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) {
    return { problem: 'is JSON but not an object', line, column: whole.indexOf(text) + 1, raw }
  }
  return { record: { fields: fields as Record<string, unknown>, text }, line, raw }
}

/**
 * The index of the first character that makes the text invalid JSON. `JSON.parse` reports the position for some errors
 * only, so this uses binary search: a valid prefix fails at its end, an invalid one earlier.
 */
function firstInvalidIndex(text: string): number {
  return countWhile(text.length, (last) => isValidPrefix(text.slice(0, last + 1)))
}

/** Whether the text is a prefix of some valid JSON text. */
function isValidPrefix(prefix: string): boolean {
  try {
    JSON.parse(prefix)
    return true
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
    const position = /at position (\d+)/.exec(error.message)
    return position === null ? error.message.includes('end of JSON input') : Number(position[1]) >= prefix.length
  }
}

function reasonOf({ message }: SyntaxError): string {
  return message.split(/ in JSON|, ".*" is not valid|, \.{3}| \(line/, 1)[0]
}

/**
 * Parses NDJSON: one JSON object per line. Blank lines are skipped; any other invalid line is reported with its
 * position.
 */

import { formatBytes, KiB } from '@orbitkv/base'
import { exactText } from '@orbitkv/base/text'
import { measureJson } from './json-text.ts'
import { notUtf8, type Parsed, type Parser, recordBytesMax, type Window } from './window.ts'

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
  readonly #valuesMax: number
  #line = 1
  #isInLongLine = false

  constructor(valuesMax = jsonValuesMax) {
    this.#valuesMax = valuesMax
  }

  next(window: Window): Parsed<JsonRecord> | undefined {
    while (window.start < window.end) {
      const { bytes, start, end } = window
      const found = bytes.indexOf(window.newline, start)
      const lineEnd = found < 0 ? end : found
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
    const column = whole.indexOf(text) + Number(/at position (\d+)/.exec(error.message)?.[1] ?? 0) + 1
    return { problem: `is not JSON (${reasonOf(error)})`, line, column, raw }
  }
  if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) {
    return { problem: 'is JSON but not an object', line, column: whole.indexOf(text) + 1, raw }
  }
  return { record: { fields: fields as Record<string, unknown>, text }, line, raw }
}

function reasonOf({ message }: SyntaxError): string {
  return message.split(/ in JSON|, "|, \.{3}| \(line/, 1)[0]
}

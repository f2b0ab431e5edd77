/**
 * Describes a key by the inputs of the call that read it. If `read(7)` gets `message:0007`, the pattern is `message:` and
 * the first argument in four digits, and it gives `message:0012` for `read(12)`. Only key-reads.ts uses the patterns.
 */

import { KiB } from '@orbitkv/base'
import { decodeStored } from '../api/codec.ts'
import { actorLimits } from '../api/limits.ts'

/** Literal text, and inputs that are padded with zeros to `width`. */
export type KeyPattern = readonly (string | { readonly path: string; readonly width: number })[]

/** These bound the work for one call. Longer texts and further values are ignored. */
const textCharsMax = 16 * KiB
const valuesMax = 128
const patternsMax = 32

/** The strings and numbers among a call's arguments, actor id, caller and state. */
export class CallInputs {
  readonly #texts: readonly (string | undefined)[]
  #values: Map<string, string[]> | undefined
  #patterns = 0

  /** Each text is an encoded value. It is decoded only if the call uses keys. */
  constructor(texts: readonly (string | undefined)[]) {
    this.#texts = texts
  }

  /** Whether the call has read so many keys that further ones should be ignored. */
  get isExhausted(): boolean {
    return this.#patterns >= patternsMax
  }

  patternOf(key: string): KeyPattern {
    this.#patterns++
    return this.#split(key)
  }

  /** A pattern with the elements of a list gives a key for each. One with an input that this call lacks gives none. */
  keysOf(pattern: KeyPattern): string[] {
    const columns = pattern.map((part) =>
      typeof part === 'string'
        ? [part]
        : (this.#byPath.get(part.path) ?? []).map((value) => value.padStart(part.width, '0')),
    )
    const lengths = columns.map(({ length }) => length)
    const length = lengths.includes(0) ? 0 : Math.max(...lengths)
    return Array.from({ length }, (_, row) => columns.map((column) => column[row] ?? column[0]))
      .filter((parts) => parts.reduce((sum, part) => sum + part.length, 0) <= actorLimits.nameBytesMax)
      .map((parts) => parts.join(''))
  }

  /** Splits the text around the longest input that it contains. */
  #split(text: string): KeyPattern {
    let best = { path: '', start: 0, end: 0, length: 0 }
    for (const [path, values] of this.#byPath) {
      for (const value of values) {
        const span = value.length > best.length ? spanOf(value, text) : undefined
        if (span !== undefined) best = { path, ...span, length: value.length }
      }
    }
    const { path, start, end, length } = best
    if (length === 0) return [text]
    const width = end - start > length ? end - start : 0
    return [...this.#split(text.slice(0, start)), { path, width }, ...this.#split(text.slice(end))]
  }

  /** The elements of a nested list share a path. Shallow values come first. */
  get #byPath(): Map<string, string[]> {
    if (this.#values !== undefined) return this.#values
    this.#values = new Map()
    const queue = this.#texts.map((text = '', index) => ({
      path: String(index),
      value: decode(text),
    }))
    for (const { path, value } of queue) {
      if (typeof value === 'string' || typeof value === 'number') {
        this.#values.set(path, [...(this.#values.get(path) ?? []), String(value)])
      } else if (typeof value === 'object' && value !== null && !ArrayBuffer.isView(value)) {
        const isList = Array.isArray(value) && path.includes('.')
        for (const [name, member] of Object.entries(value).slice(0, valuesMax - queue.length)) {
          queue.push({ path: `${path}.${isList ? '*' : name}`, value: member })
        }
      }
    }
    return this.#values
  }
}

function decode(text: string): unknown {
  try {
    return text.length > textCharsMax ? undefined : decodeStored(text)
  } catch {
    // The method reports an input that it cannot decode.
    return undefined
  }
}

/** Where the text has the value, with any leading zeros, other than within a longer word or number. */
function spanOf(value: string, text: string): { start: number; end: number } | undefined {
  const isWithin = (at: number): boolean => at > 0 && /\d\d|[a-z]{2}/.test(text.slice(at - 1, at + 1))
  for (let at = text.indexOf(value); at >= 0; at = text.indexOf(value, at + 1)) {
    if (isWithin(at + value.length)) continue
    let start = at
    while (text[start - 1] === '0' && isWithin(start)) start--
    if (!isWithin(start)) return { start, end: at + value.length }
  }
  return undefined
}

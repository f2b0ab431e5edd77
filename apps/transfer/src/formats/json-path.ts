/**
 * Follows the structure of JSON text byte by byte, to find an array inside objects. It holds only the names of the
 * enclosing members, so the values that it passes may have any size. It does not validate them.
 */

import { isJsonSpace } from './json-text.ts'

const [quote, backslash, colon] = [0x22, 0x5c, 0x3a]
const [openArray, closeArray, openObject, closeObject] = [0x5b, 0x5d, 0x7b, 0x7d]
/** No path leads through deeper levels or longer names. */
const levelsMax = 32
const nameBytesMax = 1024

export class JsonPathScanner {
  /** The number of objects and arrays that are open. */
  depth = 0
  /** For each open level, the name of the current member. Undefined in an array. */
  readonly #names: (string | undefined)[] = []
  #string: number[] = []
  #state: 'outside' | 'string' | 'escape' = 'outside'

  /** If this byte would open an array that only objects enclose, returns the array's path. */
  arrayAt(byte: number): string | undefined {
    if (byte !== openArray || this.#state !== 'outside' || this.depth === 0 || this.depth > levelsMax) return undefined
    return this.#names.every((name) => name !== undefined && !name.includes('.')) ? this.#names.join('.') : undefined
  }

  step(byte: number): void {
    if (this.#state !== 'outside') {
      if (this.#string.length < nameBytesMax) this.#string.push(byte)
      if (this.#state === 'escape') this.#state = 'string'
      else if (byte === backslash) this.#state = 'escape'
      else if (byte === quote) this.#state = 'outside'
    } else if (byte === quote) {
      this.#state = 'string'
      this.#string = [byte]
    } else if (byte === openArray || byte === openObject) {
      if (++this.depth <= levelsMax) this.#names.push(undefined)
    } else if (byte === closeArray || byte === closeObject) {
      if (this.depth-- <= levelsMax) this.#names.pop()
    } else if (byte === colon && this.depth > 0 && this.depth <= levelsMax) {
      this.#names[this.depth - 1] = this.#names.slice(0, -1).includes(undefined) ? undefined : nameOf(this.#string)
    }
  }
}

function nameOf(bytes: readonly number[]): string | undefined {
  try {
    return JSON.parse(Buffer.from(bytes).toString())
  } catch {
    return undefined
  }
}

/** The path of the first array of objects inside the first JSON value of a sample. */
export function nestedArrayPath(sample: Buffer): string | undefined {
  const scanner = new JsonPathScanner()
  let path: string | undefined
  for (const byte of sample) {
    if (path !== undefined && isJsonSpace(byte)) continue
    if (path !== undefined && byte === openObject) return path
    path = scanner.arrayAt(byte)
    scanner.step(byte)
    if (scanner.depth <= 0 && !isJsonSpace(byte)) break
  }
  return undefined
}

/**
 * Scans JSON text without parsing it, to preserve details that `JSON.parse` loses and to enforce limits that it lacks.
 */

const [quote, backslash, comma, colon] = [0x22, 0x5c, 0x2c, 0x3a]
const isOpening = (code: number | undefined): boolean => code === 0x5b || code === 0x7b
const isClosing = (code: number | undefined): boolean => code === 0x5d || code === 0x7d

export const isJsonSpace = (code: number | undefined): boolean =>
  code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09

/**
 * Returns the index of the quote that closes the string at `open`, or at least `bytes.length` if it is never closed.
 */
function stringEnd(bytes: Uint8Array, open: number): number {
  let at = open + 1
  while (at < bytes.length && bytes[at] !== quote) at += bytes[at] === backslash ? 2 : 1
  return at
}

/** The deepest nesting, and an upper bound on the number of values. */
export function measureJson(bytes: Uint8Array): { depth: number; values: number } {
  let [level, depth, values] = [0, 0, 1]
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]
    if (byte === quote) at = stringEnd(bytes, at)
    else if (isOpening(byte)) depth = Math.max(depth, ++level)
    else if (isClosing(byte)) level--
    if (byte === comma || isOpening(byte)) values++
  }
  return { depth, values }
}

/** The index of the colon after the name that begins at `start`; undefined if the bytes end first. */
export function colonAfter(bytes: Uint8Array, start: number): number | undefined {
  const at = bytes.indexOf(colon, stringEnd(bytes, start))
  return at < 0 ? undefined : at
}

/** The index after the first value from `start` on; undefined if the bytes end first. */
export function valueEnd(bytes: Uint8Array, start: number): number | undefined {
  let level = 0
  let at = start
  while (isJsonSpace(bytes[at])) at++
  for (; at < bytes.length; at++) {
    const byte = bytes[at]
    if (byte === quote) at = stringEnd(bytes, at)
    else if (isOpening(byte)) level++
    else if (level === 0 && (byte === comma || isClosing(byte) || isJsonSpace(byte))) return at
    else if (isClosing(byte) && --level === 0) return at + 1
  }
  return undefined
}

/** Removes the white space between the tokens of valid JSON. */
export function compactJson(bytes: Uint8Array): string {
  const out = Buffer.allocUnsafe(bytes.length)
  let length = 0
  for (let at = 0, copyTo = -1; at < bytes.length; at++) {
    if (at > copyTo && bytes[at] === quote) copyTo = stringEnd(bytes, at)
    if (at <= copyTo || !isJsonSpace(bytes[at])) out[length++] = bytes[at]
  }
  return out.toString('utf8', 0, length)
}

/** The text of a member of a valid JSON object. If the name repeats, the last one counts, as in `JSON.parse`. */
export function memberText(object: string, name: string): string {
  let [level, start, valueStart] = [0, 1, -1]
  let found = ''
  for (let at = 0; at < object.length; at++) {
    const code = object.charCodeAt(at)
    if (code === quote) {
      for (at++; object.charCodeAt(at) !== quote; at++) if (object.charCodeAt(at) === backslash) at++
    } else if (isOpening(code)) {
      level++
    } else if (level === 1 && code === colon) {
      const written = object.slice(start, at).trim()
      valueStart = (written.includes('\\') ? JSON.parse(written) : written.slice(1, -1)) === name ? at + 1 : -1
    } else if (isClosing(code) ? --level === 0 : level === 1 && code === comma) {
      if (valueStart >= 0) found = object.slice(valueStart, at).trim()
      start = at + 1
    }
  }
  return found
}

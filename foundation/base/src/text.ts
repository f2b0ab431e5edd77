/** Formats counts, and escapes bytes for safe display in a message or on a terminal. */

/** 50414 → `50,414`. */
export function thousands(value: number): string {
  return Math.round(value)
    .toString()
    .replace(/\B(?=(\d{3})+$)/g, ',')
}

/** 1 → `1 record`, 50414 → `50,414 records`. */
export function counted(value: number, unit: string): string {
  return `${thousands(value)} ${unit}${value === 1 ? '' : 's'}`
}

const exact = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Decodes UTF-8 losslessly. Undefined if the bytes are not valid UTF-8. */
export function exactText(bytes: Uint8Array): string | undefined {
  try {
    return exact.decode(bytes)
  } catch (error) {
    // With `fatal`, invalid input throws a TypeError.
    if (error instanceof TypeError) return undefined
    throw error
  }
}

// Matches what must be escaped: control characters (including C1, which terminals interpret), line separators,
// bidirectional controls and the backslash.
const unsafe = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069\\]/gu
const named: Record<string, string> = { '\n': '\\n', '\r': '\\r', '\t': '\\t', '\\': '\\\\' }

/**
 * Formats bytes as one printable line. Control characters and backslashes are escaped. If the bytes are not UTF-8, each
 * non-ASCII byte becomes `\xNN`. `keepLines` preserves line breaks and tabs.
 */
export function escapeBytes(bytes: Uint8Array, keepLines = false): string {
  const text = exactText(bytes)
  if (text === undefined) {
    let out = ''
    for (const byte of bytes) {
      if (byte >= 0x20 && byte < 0x7f && byte !== 0x5c) out += String.fromCharCode(byte)
      else out += byte === 0x5c ? '\\\\' : hexByte(byte)
    }
    return out
  }
  return text.replace(unsafe, (char) => {
    if (keepLines && (char === '\n' || char === '\t' || char === '\\')) return char
    return escapeChar(char)
  })
}

/** Escapes control characters in a message; backslashes stay, so text that is already escaped does not change. */
export function escapeText(text: string): string {
  return text.replace(unsafe, (char) => (char === '\\' ? char : escapeChar(char)))
}

function escapeChar(char: string): string {
  const code = char.charCodeAt(0)
  return named[char] ?? (code < 0x80 ? hexByte(code) : `\\u${code.toString(16).padStart(4, '0')}`)
}

function hexByte(byte: number): string {
  return `\\x${byte.toString(16).padStart(2, '0')}`
}

/** Like `escapeBytes`, but truncated, for naming a key in a message. */
export function shortText(bytes: Uint8Array, charsMax = 60): string {
  let end = Math.min(bytes.length, charsMax)
  // Cut at a character boundary, or the whole prefix would be escaped as invalid UTF-8.
  while (end < bytes.length && end > 0 && (bytes[end] & 0xc0) === 0x80) end--
  const text = escapeBytes(bytes.subarray(0, end))
  return text.length > charsMax || bytes.length > charsMax ? `${text.slice(0, charsMax)}…` : text
}

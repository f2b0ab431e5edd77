/** Bytes as text and back, without loss: a backslash is `\\`, and an invisible or invalid byte is `\xNN`. */

export type JsonBytes = string | { readonly base64: string }

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
/** One well-formed multi-byte UTF-8 sequence, in a string with one character per byte. */
const sequence =
  /[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf])[\x80-\xbf]|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}/
const special = new RegExp(`${sequence.source}|[^ -[\\]-~]`, 'g')
const invisible = /[\p{C}\p{Zl}\p{Zp}]/u
/** A text field shows line breaks, tabs and the joiner of emoji. */
const invisibleInText = /(?![\n\t]|\u200d)[\p{C}\p{Zl}\p{Zp}]/gu

export function utf8(text: string): Uint8Array<ArrayBuffer> {
  return new TextEncoder().encode(text)
}

export function fromJson(bytes: JsonBytes): Uint8Array<ArrayBuffer> {
  return typeof bytes === 'string' ? utf8(bytes) : fromLatin1(atob(bytes.base64))
}

export function toJson(bytes: Uint8Array): JsonBytes {
  return { base64: toBase64(bytes) }
}

export function toBase64(bytes: Uint8Array): string {
  return btoa(toLatin1(bytes))
}

export function percentEncode(bytes: Uint8Array): string {
  return toLatin1(bytes).replace(/[^\w-]/g, (byte) => `%${hex(byte)}`)
}

/** Whether a text field would show all of it and return it unchanged. For example, it turns CR into LF. */
export function isPlainText(bytes: JsonBytes): bytes is string {
  return typeof bytes === 'string' && bytes.search(invisibleInText) < 0
}

/** A text for one line, with escapes only if it needs them. */
export function visibleLine(text: string): string {
  return isPlainText(text) && !text.includes('\n') ? text : escapeBytes(text)
}

/** Equal JSON, in which the characters that a text field would hide or act on are escapes. */
export function visibleJson(json: string): string {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return json.replace(invisibleInText, (found) => found.replace(/./gs, escaped))
}

export function escapeBytes(bytes: JsonBytes | Uint8Array): string {
  return toLatin1(bytes instanceof Uint8Array ? bytes : fromJson(bytes)).replace(special, (found) => {
    if (found === '\\') return '\\\\'
    const character = found.length > 1 ? decoder.decode(fromLatin1(found)) : '\0'
    return invisible.test(character) ? Array.from(found, (byte) => `\\x${hex(byte)}`).join('') : character
  })
}

/** A backslash that starts no escape stands for itself. */
export function unescapeBytes(text: string): Uint8Array<ArrayBuffer> {
  const toByte = (_: string, digits?: string): string =>
    digits ? String.fromCharCode(Number.parseInt(digits, 16)) : '\\'
  return fromLatin1(toLatin1(utf8(text)).replace(/\\(?:x([\da-fA-F]{2})|\\)/g, toByte))
}

function hex(byte: string): string {
  return byte.charCodeAt(0).toString(16).padStart(2, '0')
}

function toLatin1(bytes: Uint8Array): string {
  const chunkBytes = 8192
  let text = ''
  for (let i = 0; i < bytes.length; i += chunkBytes) text += String.fromCharCode(...bytes.subarray(i, i + chunkBytes))
  return text
}

function fromLatin1(text: string): Uint8Array<ArrayBuffer> {
  return new Uint8Array(text.length).map((_, i) => text.charCodeAt(i))
}

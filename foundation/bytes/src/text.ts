/** UTF-8 encoding and decoding, with a fast path for short ASCII strings such as most keys. */

// Above this length, TextEncoder is faster than the ASCII loop.
const asciiLoopCharsMax = 64

/** The maximum number of UTF-8 bytes per UTF-16 code unit. */
export const utf8BytesPerCharMax = 3

// jsdom has no such globals, and browsers have no such module.
const { TextDecoder, TextEncoder } = globalThis.process?.getBuiltinModule?.('node:util') ?? globalThis

const encoder = new TextEncoder()
// Preserve a byte order mark, so that decoding is the exact inverse of encoding.
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Writes `text` at `offset` of `target`, which must be large enough. Returns the number of bytes written. */
export function encodeTextInto(text: string, target: Uint8Array, offset = 0): number {
  if (text.length <= asciiLoopCharsMax) {
    let i = 0
    for (; i < text.length; i++) {
      const char = text.charCodeAt(i)
      if (char > 0x7f) break
      target[offset + i] = char
    }
    if (i === text.length) return i
  }
  return encoder.encodeInto(text, offset ? target.subarray(offset) : target).written
}

export function encodeText(text: string): Uint8Array {
  return encoder.encode(text)
}

export function decodeText(bytes: Uint8Array): string {
  return decoder.decode(bytes)
}

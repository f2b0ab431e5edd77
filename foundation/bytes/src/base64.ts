/** Conversions between bytes and base64 or Latin-1 text, for Node and browsers. */

/** Converts bytes to a string with one character per byte. Such strings sort in the same order as their bytes. */
export function toLatin1(bytes: Uint8Array): string {
  // Spreading the bytes would take several times as long, and so would a view of a short array.
  if (bytes.length <= 4096) return String.fromCharCode.apply(0, bytes as unknown as number[])
  const half = bytes.length >>> 1
  return toLatin1(bytes.subarray(0, half)) + toLatin1(bytes.subarray(half))
}

export function fromLatin1(text: string): ReturnType<Uint8Array['slice']> {
  const bytes = new Uint8Array(text.length)
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at)
  return bytes
}

/** Uses Buffer where it exists, because it is many times faster. */
export function toBase64(bytes: Uint8Array): string {
  return (
    globalThis.Buffer?.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64') ?? btoa(toLatin1(bytes))
  )
}

export function fromBase64(text: string): Uint8Array {
  const buffer = globalThis.Buffer?.from(text, 'base64')
  return buffer === undefined ? fromLatin1(atob(text)) : new Uint8Array(buffer)
}

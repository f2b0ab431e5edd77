/** Recognizes compression and text encodings by their first bytes. */

export const signatureBytes = 8

export function isGzip(head: Uint8Array): boolean {
  return head[0] === 0x1f && head[1] === 0x8b
}

/** Detects UTF-16 by its byte order mark, or by the zero bytes in two leading ASCII characters. */
export function utf16Of([a, b, c, d]: Uint8Array): 'utf-16le' | 'utf-16be' | undefined {
  if ((a === 0xff && b === 0xfe) || (a && b === 0 && c && d === 0)) return 'utf-16le'
  if ((a === 0xfe && b === 0xff) || (a === 0 && b && c === 0 && d)) return 'utf-16be'
  return undefined
}

/** Binary formats, keyed by their signature in hex. */
const binaryKinds = {
  '504b0304': { problem: 'a ZIP archive or a spreadsheet', advice: 'unpack it, or save it as CSV' },
  d0cf11e0: { problem: 'an Excel workbook', advice: 'save it as CSV' },
  '28b52ffd': { problem: 'compressed with zstd', advice: 'decompress it first' },
  fd377a58: { problem: 'compressed with xz', advice: 'decompress it first' },
  '425a683931415926': { problem: 'compressed with bzip2', advice: 'decompress it first' },
  '5041523115': { problem: 'a Parquet file', advice: 'convert it to CSV or NDJSON' },
  '52454449533030': { problem: 'an RDB file', advice: 'load it into Redis and import from redis://HOST' },
  fffe0000: { problem: 'UTF-32', advice: 'convert it to UTF-8' },
  '0000feff': { problem: 'UTF-32', advice: 'convert it to UTF-8' },
}

/** Identifies a binary format that cannot be read as text, and suggests a remedy. */
export function binaryKind(head: Uint8Array): { problem: string; advice: string } | undefined {
  const hex = Buffer.from(head.subarray(0, signatureBytes)).toString('hex')
  return Object.entries(binaryKinds).find(([signature]) => hex.startsWith(signature))?.[1]
}

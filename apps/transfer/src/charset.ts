/** What the first bytes of a file declare. */

export function isGzip(head: Uint8Array): boolean {
  return head[0] === 0x1f && head[1] === 0x8b
}

/** The encoding that a byte order mark names. */
export function markedEncoding(head: Buffer): string | undefined {
  if (head.toString('hex', 0, 3) === 'efbbbf') return 'utf-8'
  return { fffe: 'utf-16le', feff: 'utf-16be' }[head.toString('hex', 0, 2)]
}

/** Reads the files that operators write: configurations, users, certificates, keys and passwords. */

import { closeSync, openSync, readSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { formatBytes, KiB, MiB, messageOf } from '@orbitkv/base'
import { isGzip, markedEncoding } from '@orbitkv/transfer/basics'

/**
 * Returns the file's text with LF line endings and without a byte order mark. UTF-16 becomes UTF-8, and all other bytes
 * stay as they are, because the names in an ACL file need not be UTF-8. Pass what this throws to `whyUnreadable`.
 */
export function readOperatorFile(path: string, bytesMax: number = 64 * MiB): Buffer {
  const stored = readBounded(path, bytesMax)
  if (isGzip(stored)) throw new Error('it is compressed with gzip')
  const encoding = markedEncoding(stored) ?? 'utf-8'
  const bytes = encoding === 'utf-8' ? stored : Buffer.from(new TextDecoder(encoding).decode(stored))
  if (bytes.subarray(0, 8).includes(0))
    throw new Error('it is no text, or UTF-16 without a byte order mark; save it as UTF-8')
  const text = bytes.toString('latin1').replace(/^\xef\xbb\xbf/, '')
  return Buffer.from(text.replace(/\r{1,2}\n|\r/g, '\n'), 'latin1')
}

/** The system's error code, or what is wrong with the contents. */
export function whyUnreadable(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? messageOf(error)
}

/** Also reads pipes and devices, whose size is unknown. */
function readBounded(path: string, bytesMax: number): Buffer {
  const fd = openSync(path, 'r')
  try {
    const chunks: Buffer[] = []
    for (let length = 0; length <= bytesMax; ) {
      const chunk = Buffer.allocUnsafe(64 * KiB)
      const count = readSync(fd, chunk)
      if (count === 0) return Buffer.concat(chunks)
      chunks.push(chunk.subarray(0, count))
      length += count
    }
    throw new Error(`it is larger than ${formatBytes(bytesMax)}`)
  } finally {
    closeSync(fd)
  }
}

/** A text that changes whenever the file may have. A pipe can be read only once, so it never counts as changed. */
export function stateOf(path: string): Promise<string> {
  return stat(path).then((status) => (status.isFIFO() ? 'pipe' : `${status.ino} ${status.ctimeMs}`), whyUnreadable)
}

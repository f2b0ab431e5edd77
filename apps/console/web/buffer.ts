/**
 * As much of Node's Buffer as the codecs use. `structured` records whether bytes were a Buffer, so without the class an edit
 * would give the application a plain Uint8Array in its place.
 */

import { fromJson, toBase64 } from './bytes.ts'

class Buffer extends Uint8Array {
  /** A text is base64. */
  static override from(source: unknown, offset?: unknown, length?: unknown): Buffer {
    const bytes = typeof source === 'string' ? fromJson({ base64: source }).buffer : (source as ArrayBuffer)
    return new Buffer(bytes, Number(offset) || 0, length as number | undefined)
  }

  static isBuffer(value: unknown): boolean {
    return value instanceof Buffer
  }

  override toString(encoding?: 'base64'): string {
    return encoding === undefined ? super.toString() : toBase64(this)
  }
}

Object.assign(globalThis, { Buffer })

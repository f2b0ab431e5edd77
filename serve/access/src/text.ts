/**
 * Converts names, patterns and passwords between bytes and latin1 text, one character per byte, so that any bytes survive
 * unchanged. Protocol servers pass and receive them in this form.
 */

/** The word separators: ASCII whitespace, and NUL, which ends a C string. Bytes above 127 are never separators. */
export const blanks = /[\t\n\v\f\r \0]/

export function bytesOf(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, 'latin1'))
}

export function textOf(bytes: Uint8Array): string {
  // Most keys are this short, and a call into the runtime costs more than converting them here.
  if (bytes.length <= 32) return String.fromCharCode.apply(null, bytes as unknown as number[])
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

/**
 * Carries bytes inside JSON. Each Uint8Array becomes base64 text, and the field `bytes` of the enclosing object lists
 * their paths. The list stands beside the user's value, so no value can be mistaken for bytes.
 */

import { isBytes } from '@orbitkv/base'
import { fromBase64, toBase64 } from '@orbitkv/bytes/portable'
import { argumentErrors } from './argument-errors.ts'

type Path = (string | number)[]
type Members = Record<string | number, unknown>

/** Starts the text of a value that holds bytes. No JSON text starts with it. */
export const bytesMarker = '^'

/** Returns the envelope itself if it holds no bytes. It must otherwise be valid JSON. */
export function packBytes<Envelope extends object>(envelope: Envelope): Envelope {
  const bytes: Path[] = []
  const path: Path = []
  function pack(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value
    if (isBytes(value)) {
      bytes.push([...path])
      return toBase64(value)
    }
    let copy: Members | undefined
    for (const step of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      const member = (value as Members)[step]
      path.push(step)
      const packed = pack(member)
      path.pop()
      if (packed === member) continue
      copy ??= (Array.isArray(value) ? [...value] : { ...value }) as Members
      copy[step] = packed
    }
    return copy ?? value
  }
  const packed = pack(envelope) as Envelope
  return bytes.length === 0 ? envelope : { ...packed, bytes }
}

/** Reverses `packBytes`, changing the value in place. Throws `actors.bad_argument`. */
export function unpackBytes<Envelope extends object>(envelope: Envelope): Envelope {
  if (!('bytes' in envelope)) return envelope
  const { bytes, ...rest } = envelope
  for (const path of bytes as Path[]) {
    let [parent, value]: unknown[] = [undefined, rest]
    for (const step of path) {
      parent = value
      value = typeof value === 'object' && Object.hasOwn(value ?? {}, step) ? (value as Members)[step] : undefined
    }
    if (typeof value !== 'string' || /[^\d+/=A-Za-z]/.test(value)) {
      throw argumentErrors.bad_argument({ name: 'bytes', expected: 'the paths of base64 strings' })
    }
    Object(parent)[path.at(-1)!] = fromBase64(value)
  }
  return rest as Envelope
}

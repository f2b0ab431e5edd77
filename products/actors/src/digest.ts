/** Short names for keys and journals: digests of long texts, and random ones. */

import { hash } from 'node:crypto'
import { realRandomUint32 } from '@orbitkv/runtime/portable'

/** 132 bits of SHA-256. */
export function digest(text: string): string {
  return hash('sha256', text, 'base64').slice(0, 22)
}

export function randomKey(): string {
  return Array.from({ length: 4 }, () => realRandomUint32().toString(36)).join('-')
}

/** The names under which a journal records the reads of keys. Spec: docs/formats/actors-v5.md */

import type { KeyRange } from '../code.ts'

export function nameOfRead(read: string | KeyRange): string {
  if (typeof read === 'string') return `key ${read}`
  const { prefix, after = '', reverse, limit } = read
  return `keys ${limit} ${reverse} ${prefix}\0${after}`
}

/** Returns undefined for a read of anything but keys. */
export function keysOfRead(name: string): string | KeyRange | undefined {
  if (name.startsWith('key ')) return name.slice('key '.length)
  const [, limit, reverse, range] = /^keys (\S+) (\S+) (.*)$/s.exec(name) ?? []
  if (range === undefined) return undefined
  const [prefix, after] = range.split('\0')
  return { prefix, ...(after && { after }), reverse: reverse === 'true', limit: Number(limit) }
}

/** Work on the long lists of a request or reply, in time slices, so that other requests run meanwhile. */

import type { TimeSlice } from '@orbitkv/runtime'

/** A list up to this length is handled at once, and a longer one in parts of this length. */
const partLength = 256

export async function mapInSlices<Item, Result>(
  items: readonly Item[],
  slice: TimeSlice,
  convert: (item: Item, index: number) => Result,
): Promise<Result[]> {
  const results: Result[] = []
  for (const item of items) {
    results.push(convert(item, results.length))
    if (results.length > partLength && slice.isOver()) await slice.next()
  }
  return results
}

export function hasLongList(json: unknown): json is Record<string, unknown> {
  if (typeof json !== 'object' || json === null || Array.isArray(json)) return false
  return Object.values(json).some((value) => Array.isArray(value) && value.length > partLength)
}

/** Returns the bytes of `JSON.stringify` and a line feed. One long string would be copied three more times on its way to the socket. */
export async function encodeInSlices(json: Record<string, unknown>, slice: TimeSlice): Promise<Buffer> {
  const parts: string[] = []
  for (const [name, value] of Object.entries(json)) {
    const texts = Array.isArray(value) ? await stringifyList(value, slice) : [JSON.stringify(value)]
    if (texts[0] !== undefined) parts.push(`${parts.length === 0 ? '{' : ','}${JSON.stringify(name)}:`, ...texts)
  }
  parts.push('}\n')
  const bytes = Buffer.allocUnsafe(parts.reduce((sum, part) => sum + Buffer.byteLength(part), 0))
  let end = 0
  for (const part of parts) end += bytes.write(part, end)
  return bytes
}

async function stringifyList(list: readonly unknown[], slice: TimeSlice): Promise<string[]> {
  const parts = ['[']
  for (let start = 0; start < list.length; start += partLength) {
    const part = JSON.stringify(list.slice(start, start + partLength)).slice(1, -1)
    parts.push(start === 0 ? '' : ',', part)
    if (slice.isOver(part.length, partLength)) await slice.next()
  }
  return [...parts, ']']
}

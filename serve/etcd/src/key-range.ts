/** etcd's key ranges. In memory, keys are latin1 strings, which sort like their bytes and can index a Map. */

/** An empty `range_end` means `key` alone; a single zero byte means every key from `key` on. */
export interface KeyRange {
  readonly key: Uint8Array
  readonly range_end: Uint8Array
}

/** From `start` up to but excluding `end`. */
export interface Interval {
  readonly start: string
  readonly end: string
}

export const noBytes: Uint8Array = Buffer.alloc(0)
export const allKeys: KeyRange = { key: Buffer.of(0), range_end: Buffer.of(0) }
/** Sorts after every latin1 string. */
const unbounded = '\u0100'

export function keyText(key: Uint8Array): string {
  return (Buffer.isBuffer(key) ? key : Buffer.from(key)).toString('latin1')
}

export function keyBytes(text: string): Uint8Array {
  return Buffer.from(text, 'latin1')
}

export function isUnbounded({ range_end }: KeyRange): boolean {
  return range_end.length === 1 && range_end[0] === 0
}

export function intervalOf(range: KeyRange): Interval {
  const start = keyText(range.key)
  if (range.range_end.length === 0) return { start, end: `${start}\0` }
  return { start, end: isUnbounded(range) ? unbounded : keyText(range.range_end) }
}

export function contains({ start, end }: Interval, key: string): boolean {
  return start <= key && key < end
}

/** Merges intervals into at most `countMax` sorted, disjoint intervals that together cover them all. */
export function mergeIntervals(intervals: readonly Interval[], countMax: number): Interval[] {
  const merged: Interval[] = []
  const sorted = intervals.toSorted((a, b) => (a.start < b.start ? -1 : 1))
  const stride = Math.ceil(sorted.length / countMax)
  for (const [index, interval] of sorted.entries()) {
    const last = merged.at(-1)
    if (last === undefined || (interval.start > last.end && index % stride === 0)) merged.push(interval)
    else if (interval.end > last.end) merged[merged.length - 1] = { start: last.start, end: interval.end }
  }
  return merged
}

/** Whether any of the intervals contains the key. They must be sorted and disjoint. */
export function anyContains(intervals: readonly Interval[], key: string): boolean {
  let low = 0
  let high = intervals.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (intervals[middle]!.end <= key) low = middle + 1
    else high = middle
  }
  return low < intervals.length && intervals[low]!.start <= key
}

export function singleKey(key: Uint8Array): KeyRange {
  return { key, range_end: noBytes }
}

export function prefixRange(key: Uint8Array): KeyRange {
  const last = key.findLastIndex((byte) => byte !== 0xff)
  return {
    key,
    range_end: last < 0 ? allKeys.range_end : Buffer.concat([key.subarray(0, last), Buffer.of(key[last]! + 1)]),
  }
}

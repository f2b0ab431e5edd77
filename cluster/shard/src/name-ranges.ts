/** Tests whether the ranges that one request reads contain a name that another writes, in time that follows the smaller of the two. */

import { countWhile } from '@orbitkv/base'

export type NameRange = readonly [gte: string, lt: string]

/** Returns sorted, disjoint ranges that contain the same names. */
export function mergeRanges(ranges: readonly NameRange[]): NameRange[] {
  const merged: [gte: string, lt: string][] = []
  for (const [gte, lt] of ranges.toSorted(([one], [other]) => (one < other ? -1 : Number(one > other)))) {
    if (lt <= gte) continue
    const last = merged.at(-1)
    if (last === undefined || last[1] < gte) merged.push([gte, lt])
    else if (last[1] < lt) last[1] = lt
  }
  return merged
}

/** The ranges must be merged, and the names sorted. */
export function containsAny(ranges: readonly NameRange[], names: readonly string[]): boolean {
  if (ranges.length < names.length) {
    return ranges.some(([gte, lt]) => {
      const next = countWhile(names.length, (index) => names[index] < gte)
      return next < names.length && names[next] < lt
    })
  }
  return names.some((name) => {
    const next = countWhile(ranges.length, (index) => ranges[index][1] <= name)
    return next < ranges.length && ranges[next][0] <= name
  })
}

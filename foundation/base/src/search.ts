/** Binary search. The searches of point reads have loops of their own, which need no call for each step. */

/** Counts the indexes below `length` for which `holds` is true. It must be true for a prefix of them only. */
export function countWhile(length: number, holds: (index: number) => boolean): number {
  let low = 0
  let high = length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (holds(middle)) low = middle + 1
    else high = middle
  }
  return low
}

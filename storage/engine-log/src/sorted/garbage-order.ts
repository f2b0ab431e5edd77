/**
 * Ranks segments for compaction, largest dead fraction first: the greedy policy of M. Rosenblum, J. Ousterhout, "The
 * design and implementation of a log-structured file system", 1992.
 *
 * Log segments can be removed only oldest first. A log segment is therefore grouped with the preceding ones that have a
 * smaller dead fraction, since they must be compacted with it.
 */

/** The properties of a segment that determine its rank. */
export interface SegmentGarbage {
  readonly isLog: boolean
  readonly bytes: number
  readonly deadBytes: number
}

/** Segments that are compacted together. Log segments are in log order. */
export interface Group<Item extends SegmentGarbage> {
  readonly items: Item[]
  bytes: number
  deadBytes: number
}

export function deadShareOf({ bytes, deadBytes }: Pick<Group<SegmentGarbage>, 'bytes' | 'deadBytes'>): number {
  return deadBytes / bytes
}

/** Groups the segments, best group first. Log segments must be in log order in `items`, and stay so in the result. */
export function rankByGarbage<Item extends SegmentGarbage>(items: readonly Item[]): Group<Item>[] {
  const groups = groupLog(items.filter(({ isLog }) => isLog))
  for (const item of items) if (!item.isLog) groups.push(groupOf(item))
  return groups.toSorted((a, b) => deadShareOf(b) - deadShareOf(a))
}

function groupOf<Item extends SegmentGarbage>(item: Item): Group<Item> {
  return { items: [item], bytes: item.bytes, deadBytes: item.deadBytes }
}

/** Groups log segments so that the groups' dead fractions are non-increasing. */
function groupLog<Item extends SegmentGarbage>(items: readonly Item[]): Group<Item>[] {
  const groups: Group<Item>[] = []
  for (const item of items) {
    let last = groupOf(item)
    for (
      let before = groups.at(-1);
      before !== undefined && deadShareOf(before) < deadShareOf(last);
      before = groups.at(-1)
    ) {
      before.items.push(...last.items)
      before.bytes += last.bytes
      before.deadBytes += last.deadBytes
      last = before
      groups.pop()
    }
    groups.push(last)
  }
  return groups
}

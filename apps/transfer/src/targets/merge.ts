/**
 * Merges several sources that are each in key order.
 *
 * Invariants: only one page per source is held, and the next is requested after its last item is consumed. No key
 * appears in two sources.
 */

import { countWhile } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'

export interface Keyed {
  readonly key: Uint8Array
}

interface Head<Item> {
  readonly source: AsyncIterator<readonly Item[]>
  page: readonly Item[]
  index: number
}

/**
 * Yields the merged items in pages. A page ends whenever a source must be read, so that available items are not
 * delayed.
 */
export async function* mergeOrdered<Item extends Keyed>(
  sources: readonly AsyncIterable<readonly Item[]>[],
  isReversed = false,
): AsyncGenerator<readonly Item[]> {
  const heads = sources.map((source): Head<Item> => ({ source: source[Symbol.asyncIterator](), page: [], index: 0 }))
  const hasItems = await Promise.all(heads.map(nextPage))
  /** The sources that still have items, sorted by their next keys. */
  const queue: Head<Item>[] = []
  for (const [i, head] of heads.entries()) if (hasItems[i] === true) insert(queue, head, isReversed)
  let merged: Item[] = []
  for (let head = queue.shift(); head !== undefined; head = queue.shift()) {
    merged.push(head.page[head.index++])
    if (head.index === head.page.length) {
      yield merged
      merged = []
      if (!(await nextPage(head))) continue
    }
    insert(queue, head, isReversed)
  }
}

/** Advances a source to its next non-empty page. Returns false at the end of the source. */
async function nextPage<Item>(head: Head<Item>): Promise<boolean> {
  for (;;) {
    const next = await head.source.next()
    if (next.done === true) return false
    head.page = next.value
    head.index = 0
    if (head.page.length > 0) return true
  }
}

function insert<Item extends Keyed>(queue: Head<Item>[], head: Head<Item>, isReversed: boolean): void {
  const key = nextKey(head)
  const before = countWhile(queue.length, (index) => {
    const order = compareKeys(nextKey(queue[index]), key)
    return isReversed ? order > 0 : order < 0
  })
  queue.splice(before, 0, head)
}

function nextKey<Item extends Keyed>({ page, index }: Head<Item>): Uint8Array {
  return page[index].key
}

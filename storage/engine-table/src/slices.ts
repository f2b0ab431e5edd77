/** Reads a part of the table for maintenance: in slices that neither hold a cursor between them nor wait for the disk. */

import { MiB } from '@orbitkv/base'
import { keyAfter } from '@orbitkv/bytes'
import { retryCold, type Table, type TableCursor } from '@orbitkv/engine'

const slice = { entries: 512, bytes: 1 * MiB }

export interface Slice<Item> {
  readonly items: Item[]
  /** The size of the values. */
  readonly bytes: number
}

/** Yields what `take` makes of the entries whose first byte lies between two sections, inclusive. */
export async function* slicesOf<Item>(
  table: Table,
  sections: { readonly first: number; readonly last: number },
  take: (entry: Pick<TableCursor, 'key' | 'value'>) => Item,
): AsyncIterable<Slice<Item>> {
  const end = Uint8Array.of(sections.last + 1)
  const read = (start: Uint8Array): Slice<Item> & { readonly next?: Uint8Array } => {
    const cursor = table.cursor({ start, end, reverse: false, entries: slice.entries })
    const items: Item[] = []
    let bytes = 0
    try {
      while (cursor.next()) {
        items.push(take(cursor))
        bytes += cursor.value.length
        if (items.length === slice.entries || bytes >= slice.bytes) return { items, bytes, next: keyAfter(cursor.key) }
      }
      return { items, bytes }
    } finally {
      cursor.close()
    }
  }
  for (let start: Uint8Array | undefined = Uint8Array.of(sections.first); start !== undefined; ) {
    const from: Uint8Array = start
    const found = await retryCold(() => read(from))
    start = found.next
    yield found
  }
}

/**
 * Reads a collection in chunks of bounded size. The number of elements requested adapts to the size of the previous
 * chunk.
 */

import { KiB } from '@orbitkv/base'
import type { Argument } from '../targets/resp.ts'
import type { RedisConnection } from './connection.ts'

const chunkBytesWanted = 512 * KiB
const countFirst = 64
const countMax = 1024

/** How many elements to ask for next. */
export class ChunkSize {
  count = countFirst

  observe(items: readonly Uint8Array[]): void {
    if (items.length === 0) return
    const bytes = items.reduce((sum, item) => sum + item.length, 0)
    const wanted = Math.floor((this.count * chunkBytesWanted) / Math.max(bytes, 1))
    this.count = Math.min(Math.max(wanted, 1), 2 * this.count, countMax)
  }
}

/** Pages of HSCAN, SSCAN or ZSCAN. Each element appears at least once, followed by its value or score if it has one. */
export async function* scanned(
  connection: RedisConnection,
  command: Argument,
  key: Uint8Array,
): AsyncGenerator<Uint8Array[]> {
  const size = new ChunkSize()
  let cursor = '0'
  do {
    const page = await connection.scan(command, key, cursor, 'COUNT', String(size.count))
    cursor = page.cursor
    size.observe(page.items)
    if (page.items.length > 0) yield page.items
  } while (cursor !== '0')
}

/** The items of a list from index `start`, in chunks. `index` is the index of a chunk's first item. */
export async function* listed(
  connection: RedisConnection,
  key: Uint8Array,
  start: number,
): AsyncGenerator<{ readonly index: number; readonly items: Uint8Array[] }> {
  const size = new ChunkSize()
  for (let index = start; ; ) {
    const items = await connection.many('LRANGE', key, String(index), String(index + size.count - 1))
    if (items.length === 0) return
    size.observe(items)
    yield { index, items }
    index += items.length
  }
}

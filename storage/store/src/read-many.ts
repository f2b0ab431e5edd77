/** Reads of many keys that never hold up the event loop: what the readers of stores, keyspaces and transactions share. Within the store only. */

import { isBytes } from '@orbitkv/base'
import { ownBytes } from '@orbitkv/bytes'
import { checkArray } from './options.ts'
import type { ReadMeter } from './read-meter.ts'

/** Keys that are under way: each may hold a read of the disk. */
const keysAtOnce = 64
/** Between two turns of the loop: reading what is in memory waits for nothing. */
const keysPerTurn = 256

/** Resolves to what `read` gives for each key. The caller may do with the array, and with bytes in it, as it likes meanwhile. */
export async function readMany<Key, Value>(
  keys: readonly Key[],
  meter: ReadMeter,
  read: (key: Key) => Promise<Value>,
): Promise<Value[]> {
  checkArray(keys, 'keys')
  const held = keys.length > keysAtOnce ? keys.map(holdKey) : keys
  const values: Value[] = []
  for (let from = 0; from < held.length; from += keysAtOnce) {
    if (from > 0 && from % keysPerTurn === 0) await meter.turn()
    values.push(...(await Promise.all(held.slice(from, from + keysAtOnce).map(read))))
  }
  return values
}

function holdKey<Key>(key: Key): Key {
  return isBytes(key) ? (ownBytes(key) as Key & Uint8Array) : key
}

/** Reads many keys without blocking the event loop. Shared by the readers of stores, keyspaces and transactions. */

import { isBytes } from '@orbitkv/base'
import { ownBytes } from '@orbitkv/bytes'
import { checkArray } from './options.ts'
import type { ReadMeter } from './read-meter.ts'

/** The maximum number of concurrent reads, each of which may go to the disk. */
const concurrentReadsMax = 64
/** The number of keys read between two yields to the event loop. Reads from memory never yield on their own. */
const keysPerTurn = 256

/** Resolves to the result of `read` for each key. The caller may modify the array and its keys once the call has returned. */
export async function readMany<Key, Value>(
  keys: readonly Key[],
  meter: ReadMeter,
  read: (key: Key) => Promise<Value>,
): Promise<Value[]> {
  checkArray(keys, 'keys')
  const copied = keys.length > concurrentReadsMax ? keys.map(copyKey) : keys
  const values: Value[] = []
  for (let from = 0; from < copied.length; from += concurrentReadsMax) {
    if (from > 0 && from % keysPerTurn === 0) await meter.turn()
    values.push(...(await Promise.all(copied.slice(from, from + concurrentReadsMax).map(read))))
  }
  return values
}

function copyKey<Key>(key: Key): Key {
  return isBytes(key) ? (ownBytes(key) as Key & Uint8Array) : key
}

/** Reads every entry of the table, which checks its checksums, and compares the numbers of keys with the metadata. */

import { keyAfter, ownBytes } from '@orbitkv/bytes'
import { engineErrors } from '@orbitkv/engine'
import { section } from './keys.ts'
import type { StoredVersions } from './stored.ts'

const entriesPerStep = 1024

/** Resolves to the number of entries. Throws `engine.corrupt`. */
export async function verifyVersions(
  stored: StoredVersions,
  path: string,
  pause: () => Promise<void>,
): Promise<number> {
  const { generation } = stored
  const end = Uint8Array.of(section.live + 1)
  const counts = new Array<number>(section.live + 1).fill(0)
  for (let start: Uint8Array | undefined = Uint8Array.of(section.meta); start !== undefined; await pause()) {
    const cursor = stored.table.cursor({ start, end, reverse: false })
    start = undefined
    try {
      for (let count = 1; start === undefined && cursor.next(); count++) {
        ;(counts[cursor.key[0] as number] as number)++
        if (count === entriesPerStep) start = keyAfter(ownBytes(cursor.key))
      }
    } finally {
      cursor.close()
    }
  }
  for (const kind of ['live', 'deleted'] as const) {
    // Counts taken while the table changed describe no single state.
    if (stored.generation !== generation || counts[section[kind]] === stored.total(kind)) continue
    const problem = `it has ${counts[section[kind]]} ${kind} keys, and should have ${stored.total(kind)}`
    throw engineErrors.corrupt({ file: `${path}/table`, offset: 0, problem })
  }
  return counts.reduce((sum, count) => sum + count)
}

/** Finds the cold objects that a table points to. */

import { ColdReferences, type Pause, pointerOf, TableBatch, type TableCursor } from '@orbitkv/engine'
import { keyPrefixBytes, section } from './keys.ts'
import { slicesOf } from './slices.ts'
import { copyMeta, type StoredVersions } from './stored.ts'
import { decodeVersion, type Version } from './version.ts'

export class TablePointers {
  readonly references = new ColdReferences({
    // A node of release 0.10.0 moves values without changing the metadata, which it may have got with a snapshot.
    mayHavePointers: (isTiered) => isTiered || this.#stored.meta.mayHaveCold !== false,
    scan: (pause) => this.findObjects(pause),
  })
  readonly #stored: StoredVersions
  readonly #isWritable: () => boolean

  constructor(stored: StoredVersions, isWritable: () => boolean) {
    this.#stored = stored
    this.#isWritable = isWritable
  }

  async findObjects(pause: Pause, afterSection?: () => Promise<void>): Promise<Set<string>> {
    const objects = new Set<string>()
    // Scan in this order, since an overwrite moves a pointer from the first section to the second.
    for (const first of [section.live, section.undo]) {
      for await (const versions of versionsOf(this.#stored, first, pause)) {
        for (const version of versions) if (version.isCold) objects.add(pointerOf(version).object)
      }
      await afterSection?.()
    }
    await this.#record(objects.size > 0)
    return objects
  }

  /** A table without cold versions is then not scanned again. */
  async #record(mayHaveCold: boolean): Promise<void> {
    const stored = this.#stored
    const isNews = (): boolean =>
      this.#isWritable() && stored.meta.mayHaveCold !== true && stored.meta.mayHaveCold !== mayHaveCold
    if (isNews()) await stored.table.ready?.()
    if (isNews()) stored.write(new TableBatch(), { ...copyMeta(stored.meta), mayHaveCold })
  }
}

/** The versions of a section. Those of `undo` have no usable key. */
export async function* versionsOf({ table }: StoredVersions, first: number, pause: Pause): AsyncIterable<Version[]> {
  const take = ({ key, value }: Pick<TableCursor, 'key' | 'value'>): Version[] => {
    const keyspace = new DataView(key.buffer, key.byteOffset).getUint32(1)
    return value.length === 0 ? [] : [decodeVersion(keyspace, key, keyPrefixBytes, key.length, value)]
  }
  for await (const { items } of slicesOf(table, { first, last: first }, take)) {
    yield items.flat()
    await pause()
  }
}

/** Reads the versions in the table, and holds the metadata that describes them. Spec: docs/formats/table-v1.md */

import { MiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import {
  defaultLimits,
  type Fault,
  faultOf,
  type Table,
  type TableBatch,
  type TableCursor,
  type TableRange,
} from '@orbitkv/engine'
import {
  type IdRange,
  idOf,
  type KeySection,
  keyPrefixBytes,
  parseUndoKey,
  scratchKey,
  section,
  setKey,
  setUndoKey,
  tableRange,
  undoKind,
  undoPrefixBytes,
  undoStart,
} from './keys.ts'
import { decodeVersion, type Version } from './version.ts'

export interface KeyCounts {
  live: number
  deleted: number
}

/** Stored with every table batch, so that it always matches the table's contents. */
export interface Meta {
  /** Every log batch up to this one is in the table. */
  position: number
  /** No version in the table is newer. */
  revision: number
  time: number
  /** Set if the next log batch is partly applied: the index of its range delete, before which all records are applied. */
  resumeIndex: number | undefined
  oldestRevision: number
  undoVersions: number
  /** The encoded size of those versions. */
  undoBytes: number
  /** No undo entry has an earlier revision. */
  undoFrom: number
  keyspaces: Record<number, KeyCounts>
  /** Whether a version may be cold. Undefined if only a scan can tell, as in a table of release 0.10.0 or earlier. */
  mayHaveCold?: boolean | undefined
}

export interface Entry {
  readonly id: string
  readonly version: Version
}

const emptyMeta: Meta = {
  position: 0,
  revision: 0,
  time: 0,
  resumeIndex: undefined,
  oldestRevision: 0,
  undoVersions: 0,
  undoBytes: 0,
  undoFrom: 0,
  keyspaces: {},
}
const metaKey = Uint8Array.of(section.meta)
const undoEnd = Uint8Array.of(section.undo + 1)
/** A scan stops early after this many bytes. */
const scanBytesMax = 1 * MiB

export class StoredVersions {
  readonly table: Table
  meta: Readonly<Meta>
  /** Counts table writes, after which scans must start again. */
  generation = 0
  /** The first damage that a read or a verification found in the table. */
  damage: Fault | undefined

  constructor(table: Table) {
    this.table = table
    const text = table.get(metaKey, 0, 1)
    this.meta = { ...emptyMeta, ...(text ? (JSON.parse(decodeText(text)) as Meta) : { mayHaveCold: false }) }
  }

  /** Writes a batch together with the metadata that results from it. */
  write(batch: TableBatch, meta: Meta): void {
    for (const [keyspace, { live, deleted }] of Object.entries(meta.keyspaces)) {
      if (live + deleted === 0) delete meta.keyspaces[Number(keyspace)]
    }
    batch.put(metaKey, encodeText(JSON.stringify(meta)))
    this.table.write(batch)
    this.meta = meta
    this.generation++
  }

  /** The key's version in one section. */
  find(first: KeySection, keyspace: number, key: Uint8Array, start: number, end: number): Version | undefined {
    if (!this.has(first, keyspace) || end - start > defaultLimits.keyBytesMax) return undefined
    const encoded = this.#getScratchKey(setKey(first, keyspace, key, start, end))
    return encoded === undefined ? undefined : decodeVersion(keyspace, key, start, end, encoded)
  }

  /** Starts to load the key's put, as `Table.startLoad` does. */
  startLoad(keyspace: number, key: Uint8Array, start: number, end: number): Promise<void> | undefined {
    if (!this.has(section.live, keyspace) || end - start > defaultLimits.keyBytesMax) return undefined
    return this.table.startLoad?.(scratchKey, 0, setKey(section.live, keyspace, key, start, end))
  }

  /** The key's put, or else its tombstone. */
  newest(keyspace: number, key: Uint8Array, start: number, end: number): Version | undefined {
    return this.find(section.live, keyspace, key, start, end) ?? this.find(section.deleted, keyspace, key, start, end)
  }

  /** Follows the undo entries from a key's newest version to the one that was current at a revision. */
  rewind(newest: Version | undefined, at: number): Version | undefined {
    let version = newest
    // Watches and histories ask for the state just before a change of the key, which is that change's undo entry.
    if (version !== undefined && version.previousRevision > at) version = this.#replacedAt(at + 1, version) ?? version
    while (version !== undefined && version.revision > at)
      version = this.#replacedAt(version.earliestAfter(at), version)
    return version
  }

  /** The version of a key that its change at a revision replaced. */
  #replacedAt(revision: number, key: Version): Version | undefined {
    const encoded = this.#getScratchKey(setUndoKey(revision, undoKind.version, key))
    return encoded && decodeVersion(key.keyspace, key.bytes, key.keyStart, key.valueStart, encoded)
  }

  /** Up to `countMax` entries, fewer if they are large. Empty only if the range is. */
  scan(first: KeySection, keyspace: number, ids: IdRange, reverse: boolean, countMax: number): Entry[] {
    const entries: Entry[] = []
    if (!this.has(first, keyspace) || (ids.end !== undefined && ids.start >= ids.end)) return entries
    const cursor = this.#cursor(tableRange(first, keyspace, ids, reverse, countMax))
    try {
      for (let bytes = 0; entries.length < countMax && bytes < scanBytesMax && cursor.next(); ) {
        const { key, value } = cursor
        const version = decodeVersion(keyspace, key, keyPrefixBytes, key.length, value)
        entries.push({ id: idOf(key, keyPrefixBytes, key.length), version })
        bytes += value.length
      }
    } catch (error) {
      this.#fail(error)
    } finally {
      cursor.close()
    }
    return entries
  }

  /** The ids in a keyspace that have changed after a revision. Undefined if the table has more changes than `changesMax`. */
  changedAfter(revision: number, keyspace: number, changesMax: number): string[] | undefined {
    const ids: string[] = []
    const cursor = this.#cursor({ start: undoStart(revision + 1), end: undoEnd, reverse: false, entries: changesMax })
    try {
      for (let changes = 0; cursor.next(); changes++) {
        if (changes === changesMax) return undefined
        const key = Buffer.from(cursor.key)
        if (parseUndoKey(key).keyspace === keyspace) ids.push(idOf(key, undoPrefixBytes, key.length))
      }
    } catch (error) {
      this.#fail(error)
    } finally {
      cursor.close()
    }
    return ids
  }

  has(first: KeySection, keyspace: number): boolean {
    const counts = this.meta.keyspaces[keyspace]
    return counts !== undefined && (first === section.live ? counts.live : counts.deleted) > 0
  }

  total(kind: keyof KeyCounts): number {
    return Object.values(this.meta.keyspaces).reduce((sum, counts) => sum + counts[kind], 0)
  }

  #cursor(range: TableRange): TableCursor {
    try {
      return this.table.cursor(range)
    } catch (error) {
      this.#fail(error)
    }
  }

  #getScratchKey(keyBytes: number): Uint8Array | undefined {
    try {
      return this.table.get(scratchKey, 0, keyBytes)
    } catch (error) {
      this.#fail(error)
    }
  }

  /** Records corruption and rethrows. Misses pass here too, so it only throws, for the reason given at `Loads.throwMiss`. */
  #fail(error: unknown): never {
    this.damage ??= faultOf(error)
    throw error
  }
}

export function copyMeta(meta: Readonly<Meta>): Meta {
  const keyspaces = Object.entries(meta.keyspaces).map(([keyspace, counts]) => [keyspace, { ...counts }])
  return { ...meta, keyspaces: Object.fromEntries(keyspaces) }
}

export function countsOf(meta: Meta, keyspace: number): KeyCounts {
  meta.keyspaces[keyspace] ??= { live: 0, deleted: 0 }
  return meta.keyspaces[keyspace]
}

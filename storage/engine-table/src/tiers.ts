/**
 * Tiering for a table with immutable files. Values move to cold storage individually, by the age of their revision: the
 * version is stored again with a pointer as its value. That changes no state, so it needs no log record.
 */

import {
  type ColdReader,
  type ColdWriter,
  type Cutoff,
  type EngineTiers,
  encodePointer,
  type Pause,
  pointerOf,
  readEach,
  retryCold,
  TableBatch,
  type TableFiles,
  type TierFile,
} from '@orbitkv/engine'
import { scratchKey, section, setKeyOf } from './keys.ts'
import { type TablePointers, versionsOf } from './pointers.ts'
import { copyMeta, type StoredVersions } from './stored.ts'
import { putVersion, Version } from './version.ts'

const versionsPerWrite = 256
/** Pointers are too small to trigger routine compaction, so the table is compacted once they replace this fraction of it. */
const replacedShareMax = 1 / 8

export interface TableTiersOptions {
  readonly stored: StoredVersions
  readonly files: TableFiles
  readonly pointers: TablePointers
  /** Moves every published change to the table, and makes the table durable. */
  readonly flush: () => Promise<unknown>
  /** Compacts the table, given an estimate of its garbage. */
  readonly compact: (garbageBytes: number) => Promise<unknown>
  readonly assertWritable: () => void
}

export class TableTiers implements EngineTiers {
  readonly #options: TableTiersOptions
  /** The estimated size on disk. */
  #replacedBytes = 0

  constructor(options: TableTiersOptions) {
    this.#options = options
  }

  async filesUpTo({ time }: Cutoff): Promise<TierFile[]> {
    await this.#flush()
    return this.#options.files.writtenUpTo(time)
  }

  async replaceFile(path: string, swap: () => void, swapAsync?: () => Promise<void>): Promise<void> {
    const { files } = this.#options
    await ((swapAsync && files.replaceAsync?.(path, swapAsync)) ?? files.replace(path, swap))
  }

  async offload({ revision }: Cutoff, untracked: ColdWriter, pause: Pause): Promise<void> {
    const writer = this.#options.pointers.references.track(untracked)
    await this.#flush()
    const { table } = this.#options.stored
    const { diskBytes } = table.stats()
    let [scannedBytes, movedBytes] = [0, 0]
    const pointers: Version[] = []
    const upload = async (): Promise<void> => {
      await writer.upload()
      for (let start = 0; start < pointers.length; start += versionsPerWrite) {
        await this.#replace(pointers.slice(start, start + versionsPerWrite))
        await pause()
      }
      pointers.length = 0
    }
    for await (const versions of versionsOf(this.#options.stored, section.live, pause)) {
      for (const version of versions) {
        scannedBytes += version.keyBytes + version.valueBytes
        if (version.isCold || version.revision > revision || !writer.accepts(version)) continue
        pointers.push(withValue(version, encodePointer(writer.add(version))))
        movedBytes += version.valueBytes
        if (writer.isFull) await upload()
      }
    }
    await upload()
    await this.#flush()
    // The table is compressed. Too high an estimate would start a compaction whose result does not fit on the disk.
    if (movedBytes > 0) this.#replacedBytes += Math.floor(movedBytes * Math.min(1, diskBytes / scannedBytes))
    if (this.#replacedBytes <= replacedShareMax * table.stats().diskBytes) return
    await this.#options.compact(this.#replacedBytes)
    this.#replacedBytes = 0
  }

  /** Retained older versions keep their pointers until they expire. */
  async recall(reader: ColdReader, pause: Pause): Promise<void> {
    await this.#flush()
    for await (const versions of versionsOf(this.#options.stored, section.live, pause)) {
      for (const version of versions) {
        if (version.isCold) await this.#replace([withValue(version, await reader.fetch(pointerOf(version)))])
      }
    }
    await this.#flush()
  }

  async referencedObjects(pause: Pause): Promise<Set<string>> {
    const { pointers } = this.#options
    const objects = await pointers.findObjects(pause, () => this.#flush())
    pointers.references.reset(objects)
    return objects
  }

  /** Stores the versions that are still the newest of their key. */
  async #replace(versions: readonly Version[]): Promise<void> {
    const { stored, assertWritable } = this.#options
    await stored.table.ready?.()
    await retryCold(() => {
      assertWritable()
      const batch = new TableBatch()
      readEach(versions.length, (index) => {
        const version = versions[index]
        const current = stored.find(section.live, version.keyspace, version.bytes, version.keyStart, version.valueStart)
        if (current?.revision !== version.revision || current.version !== version.version) return
        putVersion(batch, scratchKey, setKeyOf(section.live, version), version)
      })
      stored.write(batch, { ...copyMeta(stored.meta), mayHaveCold: true })
    })
  }

  async #flush(): Promise<void> {
    this.#options.assertWritable()
    await this.#options.flush()
  }
}

/** Copies a version, replacing its local value with a cold pointer or the reverse. */
function withValue(version: Version, value: Uint8Array): Version {
  const copy = new Version(version.keyspace, version.bytes, version.keyStart, version.valueStart, value.length)
  copy.bytes.set(value, copy.valueStart)
  const { bytes, keyStart, valueStart, valueBytes } = copy
  return Object.assign(copy, version, { bytes, keyStart, valueStart, valueBytes, isCold: !version.isCold })
}

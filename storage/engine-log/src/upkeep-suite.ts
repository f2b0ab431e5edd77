/** Shared by the tests of a store that is larger than its memory: a seeded workload, and a disk that hides mapped files. */

import assert from 'node:assert/strict'
import type { Random } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { type Change, copyKey, deleteChange, type Engine, putChange } from '@orbitkv/engine'
import { type Clock, type DiskFile, type OpenMode, realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'

/** A clock that makes background work yield whenever it checks the time, and resume in the next microtask. */
export function slicingClock(): Clock {
  let nowMs = 0
  const turn = (): Promise<void> => Promise.resolve()
  return { ...realClock, monotonic: () => (nowMs += 1000), turn, sleep: turn }
}

/** Writes random keys, and tracks the revision of each live one. */
export class Workload {
  readonly revisions = new Map<string, number>()
  readonly #random: Random
  readonly #keys: readonly string[]

  constructor(random: Random, keys: number) {
    this.#random = random
    this.#keys = Array.from({ length: keys }, () => `user:${Buffer.from(random.bytes(8)).toString('hex')}`)
  }

  /** Puts every key. */
  load(engine: Engine): void {
    for (let from = 0; from < this.#keys.length; from += 10) this.#append(engine, this.#keys.slice(from, from + 10), 0)
  }

  /** Writes batches of ten random keys. One change in `deletesOneIn` is a delete, or none if that is 0. */
  write(engine: Engine, batches: number, deletesOneIn = 0): void {
    for (let left = batches; left > 0; left--) {
      const keys = new Set(Array.from({ length: 10 }, () => this.#keys[this.#random.below(this.#keys.length)]))
      this.#append(engine, [...keys], deletesOneIn)
    }
  }

  #append(engine: Engine, keys: readonly string[], deletesOneIn: number): void {
    const revision = engine.appendedRevision + 1
    const changes = keys.map((key): Change => {
      if (deletesOneIn > 0 && this.#random.chance(deletesOneIn)) {
        this.revisions.delete(key)
        return deleteChange(0, encodeText(key))
      }
      this.revisions.set(key, revision)
      return putChange(0, encodeText(key), new Uint8Array(400).fill(revision))
    })
    engine.append({ changes, revision, time: 0 })
    engine.write()
    engine.publish(engine.appendedPosition)
    engine.retain(engine.publishedRevision)
  }

  /** Checks the indexes, and that the store has exactly the expected keys at their revisions. */
  assertHeldBy(engine: Engine & { validate(): void }): void {
    assert.equal(engine.stats().details.faults, 0)
    engine.validate()
    const found = Array.from(engine.range(0, {}), (record) => [decodeText(copyKey(record)), record.revision] as const)
    assert.deepEqual(new Map(found), this.revisions)
  }
}

/**
 * A disk whose mappings can be blanked. Work that gets the right result while they are has not depended on a random read.
 * It also counts explicit reads.
 */
export class BlankingDisk extends SimulatedDisk {
  reads = { count: 0, bytes: 0 }
  /** Whether new mappings start blank. */
  blanksNew = false
  readonly #mappings = new Map<Uint8Array, string>()
  readonly #saved = new Map<Uint8Array, Uint8Array>()

  override open(path: string, mode: OpenMode): DiskFile {
    const file = super.open(path, mode)
    const [map, read, readAsync] = [file.map.bind(file), file.read.bind(file), file.readAsync.bind(file)]
    file.map = (offset, length) => {
      const mapping = map(offset, length)
      const [isResident, { bytes }] = [mapping.isResident?.bind(mapping), mapping]
      mapping.isResident = (start, count) => !this.#saved.has(bytes) && isResident?.(start, count) !== false
      this.#mappings.set(bytes, path)
      if (this.blanksNew) this.#blank(bytes)
      return mapping
    }
    file.read = (...span) => this.#count(read(...span))
    file.readAsync = async (...span) => this.#count(await readAsync(...span))
    return file
  }

  /** Blanks the existing mappings of the files that `chooses` accepts. */
  blank(chooses: (path: string) => boolean): void {
    for (const [bytes, path] of this.#mappings) if (bytes.length > 0 && chooses(path)) this.#blank(bytes)
  }

  restore(): void {
    this.blanksNew = false
    for (const [bytes, saved] of this.#saved) if (bytes.length > 0) bytes.set(saved)
    this.#saved.clear()
  }

  #blank(bytes: Uint8Array): void {
    this.#saved.set(bytes, bytes.slice())
    bytes.fill(0)
  }

  #count(bytes: number): number {
    this.reads = { count: this.reads.count + 1, bytes: this.reads.bytes + bytes }
    return bytes
  }
}

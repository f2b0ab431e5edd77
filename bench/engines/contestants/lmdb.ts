/**
 * LMDB through lmdb-js, tuned as its README advises: binary keys and values, a preset map size and `noMemInit`.
 *
 * Batches are transactions on the calling thread, and single records use `putSync`. Each is visible before the next
 * operation; under that condition no asynchronous API was faster. Unsynced runs use `noSync` and `noMetaSync`.
 *
 * There are two variants. `lmdb-write-map` (inserts only) risks corruption by a stray write in the process.
 * `lmdb-overlapping` is the default for synced commits, which are durable when `flushed` resolves.
 */

import { type Database, open } from 'lmdb'
import type { Workload } from '../data/workload.ts'
import { type Contestant, ends, entrySum, type SyncMode } from './contestant.ts'

const mapBytes = 64 * 2 ** 30

export type LmdbVariant = 'plain' | 'write-map' | 'overlapping'

export class LmdbContestant implements Contestant {
  readonly settings: string
  readonly #workload: Workload
  readonly #variant: LmdbVariant
  #database!: Database<Buffer, Buffer>
  #path = ''
  #text: Database<Buffer, string> | undefined
  #awaitsFlush = false

  constructor(workload: Workload, variant: LmdbVariant) {
    this.#workload = workload
    this.#variant = variant
    this.settings = `${JSON.stringify(this.#options('unsynced'))}; when synced: ${JSON.stringify(this.#options('synced'))}; transactionSync for batches, putSync for single records`
  }

  #options(mode: SyncMode) {
    const unsynced = { noSync: true, noMetaSync: true, overlappingSync: false }
    return {
      keyEncoding: 'binary' as const,
      encoding: 'binary' as const,
      compression: false,
      noMemInit: true,
      mapSize: mapBytes,
      ...(mode === 'unsynced' ? unsynced : { overlappingSync: this.#variant === 'overlapping' }),
      ...(this.#variant === 'write-map' ? { useWritemap: true } : {}),
    }
  }

  async open(folder: string, mode: SyncMode): Promise<void> {
    this.#path = `${folder}/data.mdb`
    this.#awaitsFlush = mode === 'synced' && this.#variant === 'overlapping'
    this.#database = open<Buffer, Buffer>({ path: this.#path, ...this.#options(mode) })
  }

  async close(): Promise<void> {
    await this.#text?.close()
    this.#text = undefined
    await this.#database.close()
  }

  insert(from: number, to: number, version: number): void | Promise<void> {
    const { inserted } = this.#workload
    // putSync copies its arguments immediately, so one key buffer can be reused.
    this.#database.transactionSync(() => {
      for (let index = from; index < to; index++) {
        this.#database.putSync(inserted.fill(index), this.#workload.value(index, version))
      }
    })
    return this.#flushed()
  }

  put(key: Buffer, value: Buffer): void | Promise<void> {
    this.#database.putSync(key, value)
    return this.#flushed()
  }

  #flushed(): void | Promise<void> {
    if (this.#awaitsFlush) return this.#database.flushed.then(() => undefined)
  }

  count(): number {
    let count = 0
    for (const { key, value } of this.#database.getRange({})) if (key.length > 0 && value.length > 0) count++
    return count
  }

  get(key: Buffer): number {
    return ends(this.#database.getBinary(key))
  }

  view(key: Buffer): number {
    return ends(this.#database.getBinaryFast(key))
  }

  /** Uses lmdb-js's own string encoding, which produces the same bytes for plain text. */
  getText(key: string): number {
    this.#text ??= open<Buffer, string>({
      path: this.#path,
      ...this.#options('unsynced'),
      keyEncoding: 'ordered-binary',
    })
    return ends(this.#text.getBinary(key))
  }

  seek(key: Buffer): number {
    for (const found of this.#database.getKeys({ start: key, limit: 1 })) return found[found.length - 1]
    return 0
  }

  scan(key: Buffer, limit: number): number {
    let sum = 0
    for (const entry of this.#database.getRange({ start: key, limit })) sum += entrySum(entry.key, entry.value)
    return sum
  }
}

/** The OrbitKV contestant, through the public package. */

import { hasCode } from '@orbitkv/base'
import { type OpenOptions, open, type Store } from 'orbitkv'
import type { Workload } from '../data/workload.ts'
import { type Contestant, ends, entrySum, type SyncMode } from './contestant.ts'

const bytesSum = (bytes: Uint8Array, offset: number, length: number): number =>
  bytes[offset] + bytes[offset + length - 1]

export class OrbitContestant implements Contestant {
  readonly settings: string
  readonly #workload: Workload
  readonly #options: OpenOptions
  #store!: Store

  constructor(workload: Workload, options: OpenOptions = {}) {
    this.#workload = workload
    this.#options = options
    const others = Object.entries(options).map(([name, value]) => `${name} ${value}`)
    this.settings = `${['defaults (checksums on write, an hour of history)', ...others].join(', ')}; durability none, or always when synced; batches through store.batch(), each awaited before the next`
  }

  async open(folder: string, mode: SyncMode): Promise<void> {
    this.#store = await open(folder, { durability: mode === 'synced' ? 'always' : 'none', ...this.#options })
  }

  get store(): Store {
    return this.#store
  }

  async close(): Promise<void> {
    await this.#store.close()
  }

  /** A batch references its keys until it commits, so the key buffer cannot be reused. */
  async insert(from: number, to: number, version: number): Promise<void> {
    const { inserted } = this.#workload
    const batch = this.#store.batch()
    for (let index = from; index < to; index++) batch.put(inserted.view(index), this.#workload.value(index, version))
    await batch.commit()
  }

  count(): number {
    let count = 0
    for (const { key, value } of this.#store.range()) if (key.length > 0 && value.length > 0) count++
    return count
  }

  get(key: Buffer): number {
    return ends(this.#store.get(key))
  }

  view(key: Buffer): number {
    return this.#store.view(key, bytesSum) as number
  }

  getText(key: string): number {
    return ends(this.#store.get(key))
  }

  has(key: Buffer): number {
    return this.#store.has(key) ? 1 : 0
  }

  async put(key: Buffer, value: Buffer): Promise<void> {
    await this.#store.put(key, value)
  }

  seek(key: Buffer): number {
    for (const entry of this.#store.range({ gte: key, limit: 1 })) return entry.key[entry.key.length - 1]
    return 0
  }

  scan(key: Buffer, limit: number): number {
    let sum = 0
    for (const entry of this.#store.range({ gte: key, limit })) sum += entrySum(entry.key, entry.value)
    return sum
  }

  async compact(): Promise<boolean> {
    try {
      await compactFully(this.#store)
      return true
    } catch (error) {
      if (hasCode(error, 'engine.not_supported')) return false
      throw error
    }
  }

  indexBytes(): number {
    return this.#store.stats().indexBytes
  }
}

/** Runs a full compaction. Fails with `engine.not_supported` if the engine has none. */
export async function compactFully(store: Store): Promise<void> {
  const { compact } = store as Store & { compact?: () => Promise<unknown> }
  if (compact === undefined)
    throw Object.assign(new Error('the store does not support compaction'), { code: 'engine.not_supported' })
  await compact.call(store)
}

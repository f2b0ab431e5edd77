/** A sharded directory as one key space. A shard is opened when a command first needs it. */

import { total } from '@orbitkv/base'
import type { SlotMap } from '@orbitkv/routing'
import { countUserKeys } from '@orbitkv/store'
import type { Entry } from '../formats/mapping.ts'
import { assertUnique } from '../keyspaces/unique-fields.ts'
import type { FolderTarget } from './folder.ts'
import { mergeOrdered } from './merge.ts'
import { isOwnKey, type ScanRange, type Target, type TargetKeyspace, type WriteReport } from './target.ts'

export interface ShardedOptions {
  readonly path: string
  readonly slots: SlotMap
  readonly valueBytesMax: number
  readonly open: (shard: number) => Promise<FolderTarget>
  readonly keyspace?: TargetKeyspace
}

/** The statistics that are summed over shards. */
const summed = ['keysLive', 'recordsLive', 'keysIndexed', 'indexBytes', 'logBytes', 'diskBytes', 'segments'] as const

export class ShardedTarget implements Target {
  readonly label: string
  readonly valueBytesMax: number
  readonly keyspace: TargetKeyspace | undefined
  keysLeftOut = 0
  readonly #options: ShardedOptions
  readonly #shards = new Map<number, Promise<FolderTarget>>()
  #lastWrite: Promise<unknown> = Promise.resolve()

  constructor(options: ShardedOptions) {
    this.#options = options
    this.label = options.path
    this.valueBytesMax = options.valueBytesMax
    this.keyspace = options.keyspace
  }

  /** A target for a typed keyspace of the same stores. Closing it closes those that it has used. */
  inKeyspace(keyspace: TargetKeyspace): ShardedTarget {
    const open = async (shard: number): Promise<FolderTarget> => (await this.#shard(shard)).inKeyspace(keyspace)
    return new ShardedTarget({ ...this.#options, keyspace, open })
  }

  async hasAny(keys: readonly Uint8Array[]): Promise<boolean> {
    for (const [shard, own] of Map.groupBy(keys, (key) => this.#options.slots.shardOfKey(key)))
      if (await (await this.#shard(shard)).hasAny(own)) return true
    return false
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return (await this.#ownerOf(key)).get(key)
  }

  async put(key: Uint8Array, value: Uint8Array, ttlMs?: number): Promise<number> {
    await this.#assertUnique([{ key, value, expiresAt: 0 }])
    return (await this.#ownerOf(key)).put(key, value, ttlMs)
  }

  async delete(keys: readonly Uint8Array[]): Promise<boolean[]> {
    // Read first, so that a collection or a locked shard fails the command before anything is deleted.
    for (const key of keys) await this.get(key)
    const deleted: boolean[] = []
    for (const key of keys) deleted.push(...(await (await this.#ownerOf(key)).delete([key])))
    return deleted
  }

  async *pages(range: ScanRange): AsyncGenerator<readonly Entry[]> {
    const shards = await this.all()
    let left = range.limit ?? Number.POSITIVE_INFINITY
    const sources = shards.map((shard, index) => this.#ownPages(shard, this.#options.slots.shards[index], range))
    for await (const page of mergeOrdered(sources, range.reverse === true)) {
      this.keysLeftOut = total(shards, 'keysLeftOut')
      yield page.slice(0, left)
      left -= page.length
      if (left <= 0) break
    }
    this.keysLeftOut = total(shards, 'keysLeftOut')
  }

  async count(): Promise<number> {
    const counts = await Promise.all((await this.all()).map((shard) => shard.count()))
    return counts.reduce((sum, count) => sum + count, 0)
  }

  /**
   * Writes the entries to their shards. An import's progress record is written last, so that it never counts entries
   * that another shard has not stored.
   */
  write(entries: readonly Entry[]): Promise<WriteReport> {
    const written = this.#lastWrite.then(async () => {
      const isProgress = ({ key }: Entry): boolean => this.keyspace === undefined && isOwnKey(key)
      await this.#assertUnique(entries)
      const report = await this.#write(entries.filter((entry) => !isProgress(entry)))
      await this.#write(entries.filter(isProgress))
      return report
    })
    this.#lastWrite = written
    return written
  }

  async writeAlone(entries: readonly Entry[]): Promise<WriteReport> {
    await this.#assertUnique(entries)
    return this.#write(entries)
  }

  async stats(): Promise<Readonly<Record<string, unknown>>> {
    const stats = (await this.all()).map(({ store }) => {
      const own = store.stats()
      return { ...own, keysLive: countUserKeys(store), recordsLive: own.keysLive }
    })
    return {
      path: this.label,
      ...Object.fromEntries(summed.map((name) => [name, total(stats, name)])),
      shards: Object.fromEntries(stats.map((one, index) => [this.#options.slots.shards[index], one])),
    }
  }

  async close(): Promise<void> {
    const opened = await Promise.allSettled(this.#shards.values())
    await Promise.all(opened.map((shard) => (shard.status === 'fulfilled' ? shard.value.close() : undefined)))
  }

  async #assertUnique(entries: readonly Entry[]): Promise<void> {
    if (this.keyspace === undefined) return
    const stores = (await this.all()).map(({ store }) => store)
    assertUnique(stores, this.keyspace.name, entries)
  }

  async #write(entries: readonly Entry[]): Promise<WriteReport> {
    const groups = Map.groupBy(entries, ({ key }) => this.#options.slots.shardOfKey(key))
    const writes = Array.from(groups, async ([shard, group]) => (await this.#shard(shard)).write(group))
    return { replaced: total(await Promise.all(writes), 'replaced') }
  }

  /**
   * Yields only the entries that this shard owns. A shard that was restored from shortly after a split still has keys
   * that now belong to another.
   */
  async *#ownPages(target: FolderTarget, shard: number, { limit: _, ...range }: ScanRange): AsyncGenerator<Entry[]> {
    for await (const page of target.pages(range))
      yield page.filter(({ key }) => this.#options.slots.shardOfKey(key) === shard)
  }

  all(): Promise<FolderTarget[]> {
    return Promise.all(this.#options.slots.shards.map((shard) => this.#shard(shard)))
  }

  #ownerOf(key: Uint8Array): Promise<FolderTarget> {
    return this.#shard(this.#options.slots.shardOfKey(key))
  }

  #shard(shard: number): Promise<FolderTarget> {
    const target = this.#shards.get(shard) ?? this.#options.open(shard)
    this.#shards.set(shard, target)
    return target
  }
}

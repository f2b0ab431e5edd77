/**
 * Maps Redis's `maxmemory` and `maxmemory-policy` to the store's cache mode.
 *
 * The limit covers what the store counts (docs/store.md): the keys, values and collection elements of all databases. When it
 * is reached and the policy is `noeviction` or nothing is evictable, commands that need memory are rejected. With several
 * shards, the limit is divided equally among them.
 */

import type { Keyspace } from '@orbitkv/engine'
import type { CacheSettings, Store } from '@orbitkv/store'
import { collectionEviction } from '../collections/eviction.ts'
import { databaseCount, keyspaceAt } from '../collections/keyspaces.ts'
import { readMemory } from '../protocol/limit-texts.ts'

export type CachedStore = Pick<Store, 'changeCache' | 'isCacheFull'> & Partial<Pick<Store, 'owner'>>

const noEviction = 'noeviction'

/** The keyspaces that hold the keys of the databases. */
const keyspaces: readonly Keyspace[] = Array.from({ length: databaseCount }, (_, storageIndex) =>
  keyspaceAt(storageIndex, 0),
)

export class MemoryLimit {
  /** Called with the storage index of a database from which a collection is being evicted. */
  onGarbage: (storageIndex: number) => void = () => {}
  readonly #composites: NonNullable<CacheSettings['composites']>
  readonly #store: CachedStore | undefined
  readonly #shardCount: number
  /** The total for all shards; 0 means no limit. */
  #bytesMax: number
  #policy: string

  /** `settings` are those that the store was opened with. */
  constructor(store: CachedStore | undefined, settings: CacheSettings | undefined, shardCount: number) {
    this.#store = store
    this.#composites = collectionEviction(store?.owner, (storageIndex) => this.onGarbage(storageIndex))
    this.#shardCount = shardCount
    this.#bytesMax = (settings?.bytesMax ?? 0) * shardCount
    this.#policy = settings === undefined || settings.policy === 'none' ? noEviction : nameOf(settings)
    // A newly opened store applies its cache limit only to database 0, so extend the limit to all databases.
    if (settings !== undefined) store?.changeCache(this.#settings())
  }

  get bytesMax(): number {
    return this.#bytesMax
  }

  /** The policy, by its Redis name. */
  get policy(): string {
    return this.#policy
  }

  get isExceeded(): boolean {
    return this.#bytesMax > 0 && this.#store?.isCacheFull === true
  }

  /** Validates a new limit. Returns a function that applies it, or an error message. */
  changeBytes(text: string): (() => void) | string {
    const bytes = memoryBytes(text)
    if (bytes === undefined) return 'argument must be a memory value'
    return this.#change(() => {
      this.#bytesMax = bytes
    })
  }

  changePolicy(text: string): (() => void) | string {
    const name = text.toLowerCase()
    if (name.endsWith('-random')) return `${name} is not supported: the policies are ${policyNames.join(', ')}`
    if (!policyNames.includes(name)) return `argument must be one of the following: ${policyNames.join(', ')}`
    return this.#change(() => {
      this.#policy = name
    })
  }

  #change(change: () => void): (() => void) | string {
    const store = this.#store
    if (store === undefined) return "can't be changed: this server was started without its store's cache"
    return () => {
      const { bytesMax, policy } = this
      change()
      // Changing the cache resets its accounting, so skip the change if nothing differs.
      if (bytesMax === this.bytesMax && policy === this.policy) return
      if (bytesMax > 0 || this.bytesMax > 0) store.changeCache(this.#settings())
    }
  }

  #settings(): CacheSettings {
    const settings = policies.get(this.#policy) ?? { policy: 'none', keys: 'all' }
    // At least 1, because 0 would mean no limit.
    const bytesMax = this.#bytesMax === 0 ? 0 : Math.max(1, Math.floor(this.#bytesMax / this.#shardCount))
    return { ...settings, bytesMax, keyspaces, composites: this.#composites }
  }
}

type Choice = Pick<CacheSettings, 'policy' | 'keys'>

/** Redis's policies, plus the store's other policies under names of the same form. */
const policies: ReadonlyMap<string, Choice> = new Map(
  (['all', 'expiring'] as const).flatMap((keys) =>
    (['lru', 'lfu', 'ttl', 'w-tinylfu'] as const).map(
      (policy) => [nameOf({ policy, keys }), { policy, keys }] as const,
    ),
  ),
)
const policyNames: readonly string[] = [noEviction, ...policies.keys()]

function nameOf({ policy, keys }: Choice): string {
  return `${keys === 'all' ? 'allkeys' : 'volatile'}-${policy}`
}

/** The largest limit that the store accepts. */
const largestLimitBytes: number = 1024 ** 5

/** Parses a Redis memory value such as `100mb`. Returns undefined if it is malformed or too large. */
export function memoryBytes(text: string): number | undefined {
  const bytes = readMemory(text)
  return bytes <= largestLimitBytes ? bytes : undefined
}

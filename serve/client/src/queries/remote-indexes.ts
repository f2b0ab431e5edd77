/**
 * Declares, builds, checks and drops the indexes of one keyspace on a server. Only the client has their functions, so it
 * reads the records and sends their index keys. The shards keep the build's progress, so any client can resume it.
 */

import { hasCode, MiB, raceAbort } from '@orbitkv/base'
import { argumentErrors } from '@orbitkv/store/typed-codec'
import {
  DeclaredIndex,
  entriesWith,
  type IndexIdentity,
  indexErrors,
  isSameIndex,
  sampledRecords,
} from '@orbitkv/store/typed-queries'
import { scopeOf } from '../batcher.ts'
import type { Declaration } from '../declaration.ts'
import { encodeBytes, toLatin1 } from '../encoding.ts'
import { clientErrors } from '../errors.ts'
import { RemoteReader } from '../reader.ts'
import type { Entry, RangeOptions, ReadOptions } from '../types.ts'

/** A step of a build ends with the record that reaches one of these limits. */
const stepEntriesMax = 500
const stepBytesMax = MiB
const strong = { consistency: 'strong' } as const

interface StoredIndex extends IndexIdentity {
  readonly isBuilt: boolean
  readonly source?: number
  /** The last key that the build has sent, in hex. */
  readonly filledTo?: string
}

/** The reply of `/v1/keyspace`. It has no shards for a user who may not read the whole keyspace. */
export interface Description {
  readonly mayChange: boolean
  readonly shards: readonly {
    readonly valueCodec?: string
    readonly indexes?: readonly StoredIndex[]
    readonly dropped?: readonly IndexIdentity[]
    readonly lacksEntries?: boolean
  }[]
}

/** `key` is the index entry, and the other fields are those of its record. */
export type IndexEntry = Entry & { readonly keyOffset: number }

const instances = new WeakMap<Declaration, RemoteIndexes>()

export function indexesOf(declaration: Declaration): RemoteIndexes {
  const indexes = instances.get(declaration) ?? new RemoteIndexes(declaration)
  instances.set(declaration, indexes)
  return indexes
}

export class RemoteIndexes {
  readonly records: RemoteReader
  readonly #declaration: Declaration
  readonly #byName = new Map<string, { readonly definition: object; readonly index: DeclaredIndex }>()
  /** The running builds, by index name and version. */
  readonly #builds = new Map<string, Promise<void>>()
  /** The ids of the indexes that this client has found on the server. It does not bring one back that is then dropped. */
  readonly #found = new Set<string>()
  /** The preparations for writes, and for the reads of each index. */
  readonly #prepared = new Map<string, Promise<void>>()
  /** The names that this client has dropped. If it declares one again, it wants that index rebuilt. */
  readonly #ownDrops = new Set<string>()
  #mayReadAll = false

  constructor(declaration: Declaration) {
    this.#declaration = declaration
    this.records = new RemoteReader(declaration.remote, scopeOf(declaration.keyspace))
  }

  get all(): DeclaredIndex[] {
    return Array.from(this.#declaration.indexes.keys(), (name) => this.named(name))
  }

  named(name: string): DeclaredIndex {
    const keyspace = this.#declaration.keyspace.name
    const definition = this.#declaration.indexes.get(name)
    if (definition === undefined) throw argumentErrors.no_such_index({ keyspace, index: name })
    const known = this.#byName.get(name)
    if (known?.definition === definition) return known.index
    const index = new DeclaredIndex(keyspace, definition, name, definition.indexes![name])
    this.#byName.set(name, { definition, index })
    return index
  }

  prepareWrite(options: ReadOptions): Promise<void> {
    return this.#prepare(this.all, true, options)
  }

  /** A new index stops the writers that lack it. A read therefore creates none if its own exists or was dropped. */
  prepareRead(index: DeclaredIndex, options: ReadOptions): Promise<void> {
    return this.#prepare([index], false, options)
  }

  async #prepare(used: readonly DeclaredIndex[], isWrite: boolean, options: ReadOptions): Promise<void> {
    const { timeout, consistency, signal } = options
    const needed = used.filter(({ id }) => !this.#found.has(id))
    if (needed.length === 0) return
    const name = `${isWrite}${needed.map(({ id }) => id)}`
    const done =
      this.#prepared.get(name) ??
      this.#create(needed, isWrite, { timeout, consistency }).then(
        () => {},
        (error) => {
          this.#prepared.delete(name)
          throw error
        },
      )
    this.#prepared.set(name, done)
    return raceAbort(done, signal, () => signal?.throwIfAborted())
  }

  async ready(index: DeclaredIndex): Promise<void> {
    await this.#resume(index, await this.#create([index], true, strong), true)
  }

  /** The keys of the first two records with an index key, if the user may see them. */
  async holdersOf(index: DeclaredIndex, indexKey: Uint8Array): Promise<string[]> {
    if (!this.#mayReadAll) return []
    const range = { ...strong, keysOnly: true, ...entriesWith(indexKey), limit: 2 }
    const { entries } = await this.#entriesOf(index).page(range)
    return entries.map(({ key }) => index.formatKey(key.subarray(indexKey.length + 1)))
  }

  #entriesOf(index: DeclaredIndex): RemoteReader {
    return this.records.in({ ...this.#declaration.keyspace, index: { ...referenceOf(index), isPartial: true } })
  }

  async drop(name: string): Promise<void> {
    const { mayChange, shards } = await this.#send({ action: 'describe' })
    const { keyspace, indexes } = this.#declaration
    const isKnown = indexes.has(name) || shards.some((shard) => shard.indexes?.some((one) => one.name === name))
    if (mayChange && !isKnown) throw argumentErrors.no_such_index({ keyspace: keyspace.name, index: name })
    await this.#send({ action: 'drop', name })
    indexes.delete(name)
    this.#ownDrops.add(name)
    this.#found.clear()
    this.#prepared.clear()
  }

  /** Creates the needed indexes, and with them any other new ones. It starts the builds of all that exist. */
  async #create(needed: readonly DeclaredIndex[], mayRevive: boolean, options: ReadOptions): Promise<Description> {
    let description = await this.#send({ action: 'describe' }, options)
    const { mayChange, shards } = description
    const isMissing = (index: DeclaredIndex): boolean => copiesOf(index, description).includes(undefined)
    const isNew = ({ id, identity }: DeclaredIndex): boolean =>
      !this.#found.has(id) &&
      (this.#ownDrops.has(identity.name) ||
        !shards.some(({ dropped }) => dropped?.some((one) => matches(one, identity))))
    const missing = needed.filter((index) => isMissing(index) && (mayRevive || isNew(index)))
    this.#mayReadAll = shards.length > 0
    if (mayChange && missing.length > 0) {
      const indexes = this.all
        .filter((index) => missing.some(({ id }) => id === index.id) || (isMissing(index) && isNew(index)))
        .map(({ identity, source }) => ({ ...identity, source }))
      description = await this.#send({ action: 'declare', indexes }, options)
    }
    for (const index of this.all) {
      if (isMissing(index) || this.#found.has(index.id)) continue
      this.#found.add(index.id)
      // `ready` reports a failure, and look-ups say that the index is not built.
      this.#resume(index, description, false).catch(() => {})
    }
    return description
  }

  /** Builds an index, or else checks it: against every record if `ready` finds a new source text, or against a sample. */
  async #resume(index: DeclaredIndex, description: Description, isAwaited: boolean): Promise<void> {
    const { mayChange } = description
    const copies = copiesOf(index, description)
    const isChanged = copies.some((copy) => (copy?.source ?? index.source) !== index.source)
    if (copies.length === 0 || copies.some((copy) => !copy?.isBuilt)) {
      if (!mayChange && !isAwaited) return
      const id = JSON.stringify(index.identity)
      const build = this.#builds.get(id) ?? this.#build(index, copies).finally(() => this.#builds.delete(id))
      this.#builds.set(id, build)
      await build
      if (!isChanged) return
    }
    const isFull = isAwaited && mayChange && isChanged
    try {
      for await (const { records } of this.#steps(index, isFull ? {} : { limit: sampledRecords })) {
        const { shards } = await this.#send({ action: 'check', index: referenceOf(index), records })
        if (shards.some(({ lacksEntries }) => lacksEntries)) return index.warnOfChange()
      }
    } catch (error) {
      if (hasCode(error, 'store.index_failed')) return index.warnOfChange()
      throw error
    }
    if (isFull) await this.#send({ action: 'finish', index: referenceOf(index), source: index.source })
  }

  async #build(index: DeclaredIndex, copies: readonly (StoredIndex | undefined)[]): Promise<void> {
    const reached = copies.filter((copy) => !copy?.isBuilt).map((copy) => copy?.filledTo)
    let after = reached.includes(undefined) ? undefined : reached.sort()[0]
    const rest =
      after === undefined ? {} : { gt: Uint8Array.from(after.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16)) }
    for await (const { records, lastKey } of this.#steps(index, rest)) {
      const last = Array.from(lastKey, (byte) => byte.toString(16).padStart(2, '0')).join('')
      await this.#send({ action: 'fill', index: referenceOf(index), records, after, last })
      after = last
    }
    if (index.identity.unique) await this.#assertUnique(index)
    await this.#send({ action: 'finish', index: referenceOf(index), after })
  }

  async *#steps(index: DeclaredIndex, range: RangeOptions): AsyncIterable<{ records: object[]; lastKey: Uint8Array }> {
    let step = { records: [] as object[], lastKey: new Uint8Array(0), entries: 0, bytes: 0 }
    for await (const { key, value, revision } of this.records.range({ ...range, ...strong })) {
      const keys = index.keysOf(key, value)
      step.records.push({ key: encodeBytes(key, 'key'), revision, indexKeys: keys.map((by) => encodeBytes(by, 'key')) })
      step.lastKey = key
      step.entries += Math.max(1, keys.length)
      step.bytes += keys.reduce((sum, by) => sum + by.length + key.length, key.length)
      if (step.entries < stepEntriesMax && step.bytes < stepBytesMax) continue
      yield step
      step = { records: [], lastKey: key, entries: 0, bytes: 0 }
    }
    if (step.records.length > 0) yield step
  }

  /** Every entry exists by now, so later writes cannot add a duplicate. Those that are there already are neighbours. */
  async #assertUnique(index: DeclaredIndex): Promise<void> {
    const { keyspace } = this.#declaration
    let previous: string | undefined
    for await (const entry of this.#entriesOf(index).range({ ...strong, keysOnly: true })) {
      const indexKey = entry.key.subarray(0, (entry as Entry as IndexEntry).keyOffset - 1)
      const name = toLatin1(indexKey)
      if (name === previous) {
        // The index key may have moved from one record to another during the scan.
        const [other, key] = await this.holdersOf(index, indexKey)
        if (key !== undefined)
          throw indexErrors.not_unique({ keyspace: keyspace.name, index: index.identity.name, key, other })
      }
      previous = name
    }
  }

  async #send(request: object, options: ReadOptions = strong): Promise<Description> {
    const { remote, keyspace } = this.#declaration
    try {
      return await remote.transport.read(
        { method: 'POST', path: '/v1/keyspace', body: { ...request, keyspace } },
        options,
      )
    } catch (error) {
      if (!hasCode(error, 'http.no_such_route')) throw error
      throw clientErrors.unsupported({ what: 'an index', needs: 'a newer server on every node' }, error)
    }
  }
}

function matches(one: IndexIdentity, other: IndexIdentity): boolean {
  return one.name === other.name && isSameIndex(one, other)
}

/** What each shard has of an index. */
function copiesOf({ identity }: DeclaredIndex, { shards }: Description): (StoredIndex | undefined)[] {
  return shards.map(({ indexes }) => indexes?.find((stored) => matches(stored, identity)))
}

function referenceOf({ identity: { name, version } }: DeclaredIndex): { name: string; version: number } {
  return { name, version }
}

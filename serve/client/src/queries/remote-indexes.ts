/**
 * Declares, builds, checks and drops the indexes of one keyspace on a server. Only the client has their functions, so it
 * reads the records and sends their index keys. The shards keep the build's progress, so any client can resume it.
 */

import { hasCode, MiB, raceAbort } from '@orbitkv/base'
import {
  DeclaredIndex,
  entriesWith,
  type IndexIdentity,
  isSameIndex,
  sampledRecords,
  storeErrors,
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
  #declared: { readonly indexes: readonly DeclaredIndex[]; readonly done: Promise<void> } | undefined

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
    if (definition === undefined) throw storeErrors.no_such_index({ keyspace, index: name })
    const known = this.#byName.get(name)
    if (known?.definition === definition) return known.index
    const index = new DeclaredIndex(keyspace, definition, name, definition.indexes![name])
    this.#byName.set(name, { definition, index })
    return index
  }

  /**
   * Creates the indexes at their first use, and starts their builds. It does so once, so that a running program does not
   * bring back an index that a rollback has dropped.
   */
  declare({ timeout, consistency, signal }: ReadOptions): Promise<void> {
    const indexes = this.all
    const isDeclared = ({ identity, source }: DeclaredIndex): boolean | undefined =>
      this.#declared?.indexes.some((one) => one.source === source && matches(one.identity, identity))
    if (this.#declared === undefined || !indexes.every(isDeclared)) {
      const done = this.#create(indexes, { timeout, consistency }).then((description) => {
        // `ready` reports a failure, and look-ups say that the index is not built.
        for (const index of indexes) this.#resume(index, description, false).catch(() => {})
      })
      this.#declared = { indexes, done }
      done.catch(() => {
        this.#declared = undefined
      })
    }
    return raceAbort(this.#declared.done, signal, () => signal?.throwIfAborted())
  }

  async ready(index: DeclaredIndex): Promise<void> {
    await this.declare(strong)
    await this.#resume(index, await this.#create([index], strong), true)
  }

  async drop(name: string): Promise<void> {
    const { mayChange, shards } = await this.#send({ action: 'describe' })
    const { keyspace, indexes } = this.#declaration
    const isKnown = indexes.has(name) || shards.some((shard) => shard.indexes?.some((one) => one.name === name))
    if (mayChange && !isKnown) throw storeErrors.no_such_index({ keyspace: keyspace.name, index: name })
    await this.#send({ action: 'drop', name })
    indexes.delete(name)
    this.#declared = undefined
  }

  async #create(indexes: readonly DeclaredIndex[], options: ReadOptions): Promise<Description> {
    const description = await this.#send({ action: 'describe' }, options)
    const missing = indexes.filter((index) => copiesOf(index, description).includes(undefined))
    if (missing.length === 0 || !description.mayChange) return description
    return this.#send(
      { action: 'declare', indexes: missing.map(({ identity, source }) => ({ ...identity, source })) },
      options,
    )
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
    for await (const { records } of this.#steps(index, isFull ? {} : { limit: sampledRecords }, 'storedKeysOf')) {
      const { shards } = await this.#send({ action: 'check', index: referenceOf(index), records })
      if (shards.some(({ lacksEntries }) => lacksEntries)) return index.warnOfChange()
    }
    if (isFull) await this.#send({ action: 'finish', index: referenceOf(index), source: index.source })
  }

  async #build(index: DeclaredIndex, copies: readonly (StoredIndex | undefined)[]): Promise<void> {
    const reached = copies.filter((copy) => !copy?.isBuilt).map((copy) => copy?.filledTo)
    let after = reached.includes(undefined) ? undefined : reached.sort()[0]
    const rest =
      after === undefined ? {} : { gt: Uint8Array.from(after.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16)) }
    for await (const { records, lastKey } of this.#steps(index, rest, 'keysOf')) {
      const last = Array.from(lastKey, (byte) => byte.toString(16).padStart(2, '0')).join('')
      await this.#send({ action: 'fill', index: referenceOf(index), records, after, last })
      after = last
    }
    if (index.identity.unique) await this.#assertUnique(index)
    await this.#send({ action: 'finish', index: referenceOf(index), after })
  }

  async *#steps(
    index: DeclaredIndex,
    range: RangeOptions,
    compute: 'keysOf' | 'storedKeysOf',
  ): AsyncIterable<{ records: object[]; lastKey: Uint8Array }> {
    let step = { records: [] as object[], lastKey: new Uint8Array(0), entries: 0, bytes: 0 }
    for await (const { key, value, revision } of this.records.range({ ...range, ...strong })) {
      const keys = index[compute](key, value)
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
    const entries = this.records.in({ ...keyspace, index: { ...referenceOf(index), isPartial: true } })
    const options = { ...strong, keysOnly: true }
    let previous: string | undefined
    for await (const entry of entries.range(options)) {
      const indexKey = entry.key.subarray(0, (entry as Entry as IndexEntry).keyOffset - 1)
      const name = toLatin1(indexKey)
      if (name === previous) {
        // The index key may have moved from one record to another during the scan.
        const holders = await entries.page({ ...options, ...entriesWith(indexKey), limit: 2 })
        const [other, key] = holders.entries.map((one) => index.formatKey(one.key.subarray(indexKey.length + 1)))
        if (key !== undefined)
          throw storeErrors.not_unique({ keyspace: keyspace.name, index: index.identity.name, key, other })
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

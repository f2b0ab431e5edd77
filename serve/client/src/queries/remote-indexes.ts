/**
 * Declares, builds, checks and drops the indexes of one keyspace on a server. The shards build an index of fields. Only the
 * client has the function of any other, so it reads the records and sends their index keys. The shards keep the progress of that
 * build, so any client can resume it.
 */

import { hasCode, type OrbitError, raceAbort, warnOnce } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import {
  DeclaredIndex,
  EntryCheck,
  entriesWith,
  type IndexIdentity,
  isAllNull,
  isSameIndex,
  labelOf,
  notUnique,
  sampledRecords,
} from '@orbitkv/store/typed-queries'
import {
  argumentErrors,
  type KeyspaceDefinition,
  partitionedCodec,
  type ReadyOptions,
} from '@orbitkv/store/typed-rules'
import type { PackedIndexing } from '@orbitkv/wire'
import type { Declaration } from '../declaration.ts'
import { toBase64, toLatin1 } from '../encoding.ts'
import { ServerError } from '../errors.ts'
import { buildPollMs, buildPollMsMax, matchedBytesMax, stepBytesMax, stepEntriesMax } from '../limits.ts'
import { RemoteReader } from '../reader.ts'
import type { Entry, RangeOptions, ReadOptions } from '../types.ts'

const strong = { consistency: 'strong' } as const

type Definition = KeyspaceDefinition<unknown, unknown, string>

interface StoredIndex extends IndexIdentity {
  readonly isBuilt: boolean
  readonly isRebuilding?: boolean
  readonly source?: number
  /** The last key that the build has sent, in hex. */
  readonly filledTo?: string
  readonly scanned?: number
  readonly isChecked?: boolean
  /** What has stopped the shard's build. */
  readonly failure?: OrbitError
}

/** The reply of `/v1/keyspace`. It has no shards for a user who may not read the whole keyspace. */
export interface Description {
  readonly mayChange: boolean
  /** Whether it leaves out shards that are down, or all because the user may not use the key that it has named. */
  readonly isPartial?: boolean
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
  declare readonly records: RemoteReader
  /** Whether the last write that had to find out has replaced a record with a put. */
  hasFoundRecord = false
  declare readonly declaration: Declaration
  /** The running rebuild of each unique index that this client takes part in, by the index's name. */
  readonly rebuilds: Map<string, Promise<void>> = new Map()
  /** The ids of the indexes that the server has recorded with another source text. Their entries may be stale. */
  readonly #unconfirmed = new Set<string>()
  /** The ids of the indexes whose functions have been found not to produce the stored entries. */
  readonly #changed = new Set<string>()
  /** The names of the entries of those indexes that counts have found to match their records. */
  readonly #matched = new Set<string>()
  /** The indexes of each handle's definition, by their names. */
  readonly #declared = new WeakMap<object, Map<string, DeclaredIndex>>()
  /** The running builds, by index name and version. */
  readonly #builds = new Map<string, Promise<void>>()
  /** The ids of the indexes that this client has found on the server. It does not bring one back that is then dropped. */
  readonly #found = new Set<string>()
  /** The preparations for writes, and for the reads of each index. */
  readonly #prepared = new Map<string, Promise<Description>>()
  /** The ids of the dropped indexes that this client left uncreated while it used others. */
  readonly #deferred = new Set<string>()
  #mayReadAll = false

  constructor(declaration: Declaration) {
    this.declaration = declaration
    this.records = new RemoteReader(declaration.remote, { keyspace: declaration.keyspace })
  }

  get all(): DeclaredIndex[] {
    return [...this.declaration.indexes.keys()].map((name) => this.named(name))
  }

  /** The indexes whose entries this client must send. */
  get computed(): DeclaredIndex[] {
    return this.all.filter(({ identity }) => !identity.fields)
  }

  /** By default, it is the index of the definition that has declared the name last. */
  named(name: string, definition: Definition | undefined = this.declaration.indexes.get(name)): DeclaredIndex {
    const keyspace = this.declaration.keyspace.name
    if (definition === undefined) throw argumentErrors.no_such_index({ keyspace, index: name })
    const known = this.#declared.get(definition) ?? new Map<string, DeclaredIndex>()
    if (!known.has(name))
      this.#declared.set(
        definition,
        known.set(name, new DeclaredIndex(keyspace, definition, name, definition.indexes![name] as never)),
      )
    return known.get(name)!
  }

  /** A client uses the last definition of a name, so it refuses a handle that has declared other fields or defaults. */
  seenBy(handle: Definition, name: string): DeclaredIndex {
    const index = this.named(name)
    if (!handle.indexes?.[name] || this.named(name, handle).identity.name === index.identity.name) return index
    const expected = 'the same in all handles of a client (use the latest handle)'
    throw argumentErrors.bad_argument({
      name: `the index ${name} of ${this.declaration.keyspace.name}`,
      expected,
      found: 'another',
    })
  }

  /**
   * An index stops the writers that lack it, so a read brings back no dropped index but its own. A program may count on
   * that build having begun earlier, so the reads of a deferred index wait for it, up to their timeout.
   */
  prepareRead(index: DeclaredIndex, options: ReadOptions): Promise<void> | undefined {
    if (this.#changed.has(index.id)) throw index.changed()
    return this.#isPrepared && !this.#deferred.has(index.id) ? undefined : this.#prepareRead(index, options)
  }

  /** Like `prepareRead`, it returns a promise only if there is something to wait for. */
  prepareWrite(options: ReadOptions): Promise<void> | undefined {
    if (!this.#isPrepared) return this.#prepare(this.all, options)
    this.declaration.isIndexed = this.computed.length > 0
    return undefined
  }

  get #isPrepared(): boolean {
    for (const name of this.declaration.indexes.keys()) if (!this.#found.has(this.named(name).id)) return false
    return true
  }

  async #prepareRead(index: DeclaredIndex, options: ReadOptions): Promise<void> {
    await this.#prepare([index], options)
    let leftMs = this.#deferred.has(index.id) ? this.declaration.remote.transport.timeoutOf(options) : 0
    for (; leftMs > 0 && this.#builds.has(JSON.stringify(index.identity)); leftMs -= buildPollMs) {
      options.signal?.throwIfAborted()
      await clock.sleep(buildPollMs)
    }
  }

  async #prepare(used: readonly DeclaredIndex[], { timeout, consistency, signal }: ReadOptions): Promise<void> {
    const [needed, unseen] = [used, this.all].map((indexes) =>
      indexes.map(({ id }) => id).filter((id) => !this.#found.has(id)),
    )
    if (unseen.length === 0) return
    const name = `${needed} ${unseen}`
    // The calls of one partition must not wait for a shard that is down.
    const isLenient = this.declaration.keyspace.keyCodec === partitionedCodec || undefined
    const done =
      this.#prepared.get(name) ??
      this.#create(needed, { timeout, consistency }, { action: 'describe', isLenient }).catch((error) => {
        this.#prepared.delete(name)
        throw error
      })
    this.#prepared.set(name, done)
    await raceAbort(done, signal)
  }

  async ready(index: DeclaredIndex, { onProgress }: ReadyOptions): Promise<void> {
    const { identity } = index
    let description = await this.#create([index.id], strong)
    if (!identity.fields) return this.#resume(index, description, true)
    const { mayChange } = description
    for (let waitMs = 0; ; waitMs = Math.min(2 * waitMs + buildPollMs, buildPollMsMax)) {
      const copies = copiesOf(index, description)
      // A read tells why the index is missing, or why this user cannot see it. It succeeds where there are no records yet.
      if (copies.length === 0 || copies.includes(undefined)) await this.#entriesOf(index).page({ ...strong, limit: 1 })
      if (waitMs > 0) onProgress?.({ records: copies.reduce((sum, copy) => sum + (copy?.scanned ?? 0), 0) })
      if (copies.every((copy) => copy?.isBuilt !== false)) {
        // Each shard has compared only its own records.
        if (!identity.unique || index.isLocal || copies.length < 2 || copies.every((copy) => copy?.isChecked)) return
        await this.#assertUnique(index)
        if (mayChange) await this.#send({ action: 'finish', index: referenceOf(index) })
        return
      }
      // Declaring the index again resumes a build that has failed.
      const isResumed = waitMs === 0 && mayChange
      const failure = copies.find((copy) => copy?.failure)?.failure
      if (failure && !isResumed) throw asServerError(409, failure)
      await clock.sleep(waitMs)
      description = await this.#send(
        isResumed && failure ? { action: 'declare', indexes: [{ ...identity, source: 0 }] } : { action: 'describe' },
      )
    }
  }

  /** The server finds a duplicate only among the entries that exist, so a new unique value waits for its index's rebuild. */
  async awaitRebuilds(indexed: PackedIndexing | undefined, signal: AbortSignal | undefined): Promise<void> {
    for (const { name, before, after } of indexed?.updates ?? []) {
      // After a failed build, writes must be able to correct the records.
      const rebuild = this.rebuilds.get(name)?.catch(() => {})
      if (rebuild && mayAddKeys(before, after)) await raceAbort(rebuild, signal ?? undefined)
    }
  }

  /** Returns the error with which look-ups and new unique values fail from now on. */
  noteChange(index: DeclaredIndex): Error {
    this.#changed.add(index.id)
    return index.changed()
  }

  /** Refuses a new value of a unique index in which a duplicate might not be found. */
  assertUnchanged(indexed: PackedIndexing | undefined): void {
    for (const { name, before, after } of indexed?.updates ?? []) {
      const index = this.named(name)
      if (index.identity.unique && this.#changed.has(index.id) && mayAddKeys(before, after)) throw index.changed()
    }
  }

  /** Whether an entry can be counted without its record's value. */
  isTrusted(index: DeclaredIndex, entry: Entry): boolean {
    return !this.#unconfirmed.has(index.id) || this.#matched.has(nameOf(index, entry))
  }

  noteMatch(index: DeclaredIndex, entry: Entry): void {
    const name = nameOf(index, entry)
    // The names of a keyspace have similar lengths, so this estimates their memory.
    if (this.#matched.size * name.length > matchedBytesMax) this.#matched.clear()
    this.#matched.add(name)
  }

  /** The keys of the first two records with an index key, if the user may see them. */
  async holdersOf(index: DeclaredIndex, indexKey: Uint8Array): Promise<string[]> {
    if (!this.#mayReadAll) return []
    const { entries } = await this.#entriesOf(index).page({
      ...strong,
      keysOnly: true,
      ...entriesWith(indexKey),
      limit: 2,
    })
    return entries.map(({ key }) => index.formatKey(key.subarray(indexKey.length + 1)))
  }

  #entriesOf(index: DeclaredIndex): RemoteReader {
    return this.records.in({ ...this.declaration.keyspace, index: { ...referenceOf(index), isPartial: true } })
  }

  async drop(name: string): Promise<void> {
    const { mayChange, shards } = await this.#send({ action: 'describe' })
    const isKnown =
      this.declaration.indexes.has(name) || shards.some(({ indexes }) => indexes?.some((one) => labelOf(one) === name))
    if (mayChange && !isKnown)
      throw argumentErrors.no_such_index({ keyspace: this.declaration.keyspace.name, index: name })
    const own = this.declaration.indexes.has(name) ? this.named(name).identity : undefined
    await this.#send({ action: 'drop', name, kept: own?.fields && own.name })
    if (!own?.fields) this.declaration.indexes.delete(name)
    this.declaration.isIndexed = this.declaration.indexes.size > 0
    this.#found.clear()
    this.#changed.clear()
    this.#prepared.clear()
  }

  /** Creates the indexes whose ids are needed, and any other new ones. It starts the builds of all that exist. */
  async #create(
    needed: readonly string[],
    options: ReadOptions,
    request: object = { action: 'describe' },
  ): Promise<Description> {
    let description = await this.#send(request, options)
    // The shards that are down may lack an index, if an earlier declaration was interrupted.
    if (description.isPartial && description.shards.length > 0) this.#create(needed, strong).catch(() => {})
    else if (description.isPartial) return this.#create(needed, options)
    const { mayChange, shards } = description
    this.#mayReadAll = shards.length > 0
    const indexes = this.all
      .filter((index) => copiesOf(index, description).includes(undefined))
      .filter(
        ({ id, identity }) =>
          needed.includes(id) ||
          (!this.#found.has(id) && !shards.some(({ dropped }) => dropped?.some((one) => matches(one, identity)))),
      )
      .map(({ identity, source }) => ({ ...identity, source }))
    if (mayChange && indexes.length > 0) description = await this.#send({ action: 'declare', indexes }, options)
    for (const index of this.all) {
      if (this.#found.has(index.id)) continue
      if (!copiesOf(index, description).includes(undefined)) {
        this.#found.add(index.id)
        // `ready` reports a failure, and look-ups say that the index is not built.
        if (!index.identity.fields) this.#resume(index, description, false).catch(() => {})
      } else if (mayChange) {
        this.#deferred.add(index.id)
        warnOnce(
          'ORBIT_INDEX_DROPPED',
          `the index ${labelOf(index.identity)} of ${this.declaration.keyspace.name} was dropped: await its ready()`,
        )
      }
    }
    return description
  }

  /** Builds an index, or else checks it: against every record if `ready` finds a new source text, or against a sample. */
  async #resume(index: DeclaredIndex, description: Description, isAwaited: boolean): Promise<void> {
    const copies = copiesOf(index, description)
    const isChanged = copies.some((copy) => (copy?.source ?? index.source) !== index.source)
    if (isChanged) this.#unconfirmed.add(index.id)
    if (copies.length === 0 || copies.some((copy) => !copy?.isBuilt)) {
      if (!description.mayChange && !isAwaited) return
      const id = JSON.stringify(index.identity)
      const build = this.#builds.get(id) ?? this.#build(index, copies).finally(() => this.#builds.delete(id))
      this.#builds.set(id, build)
      const { rebuilds } = this
      const { name } = index.identity
      if (copies.some((copy) => copy?.isRebuilding)) rebuilds.set(name, build)
      await build.finally(() => rebuilds.get(name) === build && rebuilds.delete(name))
      if (!isChanged) return
    }
    const isFull = isAwaited && description.mayChange && isChanged
    const range = isFull ? {} : { limit: sampledRecords }
    try {
      for await (const [records] of this.#steps(index, range)) {
        const { shards } = await this.#send({ action: 'check', index: referenceOf(index), records })
        if (shards.some(({ lacksEntries }) => lacksEntries)) throw this.noteChange(index)
      }
      const check = new EntryCheck(index)
      for await (const found of this.#entriesOf(index).range({ ...range, ...strong })) {
        const key = found.key.subarray((found as Entry as IndexEntry).keyOffset)
        if (!check.admits(found.key, key, false, found.value)) throw this.noteChange(index)
      }
    } catch (error) {
      if (hasCode(error, 'store.index_failed')) throw this.noteChange(index)
      throw error
    }
    if (!isFull) {
      if (this.#changed.has(index.id)) throw index.changed()
      return
    }
    await this.#send({ action: 'finish', index: referenceOf(index), source: index.source })
    this.#unconfirmed.delete(index.id)
    this.#changed.delete(index.id)
  }

  async #build(index: DeclaredIndex, copies: readonly (StoredIndex | undefined)[]): Promise<void> {
    const reached = copies.filter((copy) => !copy?.isBuilt).map((copy) => copy?.filledTo)
    let after = reached.includes(undefined) ? undefined : reached.sort()[0]
    const rest =
      after === undefined ? {} : { gt: Uint8Array.from(after.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16)) }
    for await (const [records, lastKey] of this.#steps(index, rest)) {
      const last = Array.from(lastKey, (byte) => byte.toString(16).padStart(2, '0')).join('')
      await this.#send({ action: 'fill', index: referenceOf(index), records, after, last })
      after = last
    }
    if (index.identity.unique) await this.#assertUnique(index)
    await this.#send({ action: 'finish', index: referenceOf(index), after })
  }

  async *#steps(index: DeclaredIndex, range: RangeOptions): AsyncIterable<[records: object[], lastKey: Uint8Array]> {
    const records: object[] = []
    let lastKey: Uint8Array | undefined
    let entries = 0
    let bytes = 0
    for await (const { key, value, revision } of this.records.range({ ...range, ...strong })) {
      const keys = index.keysOf(key, value)
      records.push({
        key: { base64: toBase64(key) },
        revision,
        indexKeys: keys.map((one) => ({ base64: toBase64(one) })),
      })
      lastKey = key
      entries += keys.length || 1
      bytes += key.length
      for (const by of keys) bytes += by.length + key.length
      if (entries < stepEntriesMax && bytes < stepBytesMax) continue
      yield [records.splice(0), key]
      entries = 0
      bytes = 0
    }
    if (records.length > 0) yield [records, lastKey!]
  }

  /** Every entry exists by now, so later writes cannot add a duplicate. Those that are there already are neighbours. */
  async #assertUnique(index: DeclaredIndex): Promise<void> {
    let previous: string | undefined
    for await (const entry of this.#entriesOf(index).range({ ...strong, keysOnly: true })) {
      const indexKey = entry.key.subarray(0, (entry as Entry as IndexEntry).keyOffset - 1)
      const name = toLatin1(indexKey)
      if (name === previous) {
        // The index key may have moved from one record to another during the scan.
        const [other, key] = await this.holdersOf(index, indexKey)
        const details = { keyspace: this.declaration.keyspace.name, index: labelOf(index.identity), key, other }
        if (key !== undefined) throw notUnique(details, isAllNull(indexKey))
      }
      previous = name
    }
  }

  #send(request: object, options: ReadOptions = strong): Promise<Description> {
    return this.declaration.send(request, options)
  }
}

/** Gives an error that the client has found the form in which the server would report it. */
export function asServerError(status: number, { code, message, retry, details }: OrbitError): ServerError {
  return new ServerError({ status, code, message, retry, details })
}

/** False if a record has no keys in an index, or the same ones as before. */
export function mayAddKeys(before: readonly Uint8Array[], after: readonly Uint8Array[]): boolean {
  return after.length > 0 && before.join(' ') !== after.join(' ')
}

/** An entry has the revision of its record, so each write of the record gives it a new name. */
function nameOf(index: DeclaredIndex, entry: Entry): string {
  return entry.revision + index.id + toLatin1(entry.key)
}

function matches(one: IndexIdentity, other: IndexIdentity): boolean {
  return one.name === other.name && isSameIndex(one, other)
}

/** What each shard has of an index. */
function copiesOf({ identity }: DeclaredIndex, { shards }: Description): (StoredIndex | undefined)[] {
  return shards.map(({ indexes }) => indexes?.find((stored) => matches(stored, identity)))
}

export function referenceOf({ identity: { name, version } }: DeclaredIndex): { name: string; version: number } {
  return { name, version }
}

/** A command's target behind the client: the process that shares a directory, or a typed keyspace on a server. */

import type { Clock } from '@orbitkv/runtime'
import {
  isHiddenKey,
  isOwnKey,
  pageEntriesMax,
  refusalOf,
  type ScanRange,
  type SiftedReport,
  type Target,
  type TargetKeyspace,
  type WriteReport,
} from '@orbitkv/transfer/targets'
import { type Client, ServerError } from 'orbitkv/client'
import { runOwnerJob } from './owner.ts'

type Entries = Parameters<Target['write']>[0]
type JsonBytes = string | { readonly base64: string }

interface JsonPage {
  readonly entries: { key: JsonBytes; value?: JsonBytes; type: string; revision: number; expiresAt?: number }[]
  readonly cursor: string | null
}

interface JsonResult {
  readonly entry?: { readonly value?: JsonBytes } | null
  readonly error?: ConstructorParameters<typeof ServerError>[0]
}

export class ClientTarget implements Target {
  readonly label: string
  readonly valueBytesMax = undefined
  /** A shard serves nobody else while it applies a commit. */
  readonly aloneEntriesMax = 100
  keysLeftOut = 0
  readonly client: Client
  readonly #clock: Clock
  /** Whether the client is connected to the owner of a directory, and not to a server. */
  readonly #isOwner: boolean
  readonly keyspace: TargetKeyspace | undefined
  #lastWrite: Promise<unknown> = Promise.resolve()
  /** The snapshot that every scan reads, which the results of `inKeyspace` share. */
  #pin: { token?: Promise<string> } = {}

  constructor(client: Client, label: string, clock: Clock, keyspace?: TargetKeyspace, isOwner = false) {
    this.client = client
    this.label = label
    this.#clock = clock
    this.keyspace = keyspace
    this.#isOwner = isOwner
  }

  /** A target for a typed keyspace behind the same client. Closing either closes both. */
  inKeyspace(keyspace: TargetKeyspace): ClientTarget {
    const target = new ClientTarget(this.client, this.label, this.#clock, keyspace, this.#isOwner)
    target.#pin = this.#pin
    return target
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    if (this.keyspace === undefined) return this.client.get(key)
    const [{ entry }] = await this.#batch([{ op: 'get', keyspace: this.keyspace, key: toJson(key) }])
    return entry ? fromJson(entry.value ?? '') : undefined
  }

  async hasAny(keys: readonly Uint8Array[]): Promise<boolean> {
    const gets = keys.map((key) => this.#getOf(key))
    while (gets.length > 0)
      if ((await this.#batch(gets.splice(0, pageEntriesMax))).some(({ entry }) => entry)) return true
    return false
  }

  put(key: Uint8Array, value: Uint8Array, ttl?: number): Promise<number> {
    return this.client.put(key, value, ttl === undefined ? {} : { ttl })
  }

  delete(keys: readonly Uint8Array[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.client.delete(key)))
  }

  async *pages({ limit: left = Infinity, withExpiry: _, ...range }: ScanRange): AsyncGenerator<Entries> {
    if (this.#isOwner) await this.pin()
    const snapshot = await this.#pin.token
    // A snapshot expires keys by the time of its revision.
    const expiredBy = this.#isOwner ? this.#clock.now() : 0
    const { name: keyspace, keyCodec } = this.keyspace ?? {}
    for (let cursor: string | null | undefined; left > 0 && cursor !== null; ) {
      const query = { ...range, keyspace, keyCodec, cursor, snapshot, limit: Math.min(left, pageEntriesMax) }
      const page: JsonPage = await this.client.api.read({ method: 'GET', path: '/v1/kv', query })
      const plain = page.entries.filter(({ type }) => type === 'string' || range.keysOnly)
      const entries = plain
        .map(({ key, value = '', revision, expiresAt = 0 }) => ({
          key: fromJson(key),
          value: fromJson(value),
          revision,
          expiresAt,
        }))
        .filter(({ expiresAt }) => expiresAt === 0 || expiresAt > expiredBy)
        .filter(({ key }) => keyspace !== undefined || !isHiddenKey(key, range.prefix))
      this.keysLeftOut += page.entries.length - plain.length
      left -= entries.length
      cursor = page.cursor
      if (entries.length > 0) yield entries
    }
  }

  /** The number of raw keys. A server does not count those of a keyspace. */
  async count(): Promise<number> {
    return (await this.stats()).keysLive as number
  }

  write(entries: Entries): Promise<WriteReport> {
    const written = this.#lastWrite.then(async () => {
      const isProgress = (key: Uint8Array): boolean => this.keyspace === undefined && isOwnKey(key)
      const records = entries.filter(({ key }) => !isProgress(key))
      let replaced = 0
      while (records.length > 0) replaced += await this.#write(records.splice(0, pageEntriesMax))
      for (const { key, value } of entries) if (isProgress(key)) await this.put(key, value)
      return { replaced }
    })
    this.#lastWrite = written
    return written
  }

  async writeIfFits(entry: Entries[number]): Promise<WriteReport | { readonly problem: string }> {
    try {
      return { replaced: await this.#write([entry]) }
    } catch (error) {
      return { problem: refusalOf(error) }
    }
  }

  async writeAlone(entries: Entries): Promise<SiftedReport> {
    const before = await this.#batch(entries.map(({ key }) => this.#getOf(key)))
    const refused = new Map<Entries[number], string>()
    const puts = entries.map((entry) => this.#putOf(entry))
    if (!(await this.#commitsAll(puts)))
      for (const [at, { error }] of (await this.#send(puts)).entries())
        if (error !== undefined) refused.set(entries[at], refusalOf(new ServerError(error)))
    const keys = new Set<string>()
    const isRepeated = (key: Uint8Array): boolean => keys.size === keys.add(Buffer.from(key).toString('latin1')).size
    const replacing = entries.filter((one, at) => !refused.has(one) && (isRepeated(one.key) || before[at].entry))
    return { replaced: replacing.length, refused }
  }

  stats(): Promise<Readonly<Record<string, unknown>>> {
    return runOwnerJob(this.client, 'stats')
  }

  close(): Promise<void> {
    return this.client.close()
  }

  /** Makes all scans read one snapshot, also those of the results of `inKeyspace`. A server keeps it as long as its history. */
  async pin(): Promise<void> {
    this.#pin.token ??= this.#isOwner ? this.#pinnedSnapshot() : this.client.snapshot().then(({ token }) => token)
    await this.#pin.token
  }

  /** Resolves to the token of a snapshot that the owner retains until the client closes. */
  async #pinnedSnapshot(): Promise<string> {
    const pin = this.client.api.subscribe({ method: 'GET', path: '/v1/pin' }, String)
    await Promise.race([pin.ready, pin.next()])
    return (await this.client.snapshot()).token
  }

  /** Resolves to the number of entries that replaced a value. */
  async #write(entries: Entries): Promise<number> {
    const results = await this.#batch(entries.flatMap((entry) => [this.#getOf(entry.key), this.#putOf(entry)]))
    return results.filter(({ entry }) => entry).length
  }

  /** A get that shows whether the key exists. */
  #getOf(key: Uint8Array): object {
    return { op: 'get', keyspace: this.keyspace, key: toJson(key), keysOnly: true }
  }

  #putOf({ key, value, expiresAt }: Entries[number]): object {
    const ttl = expiresAt === 0 ? undefined : Math.max(1, Math.ceil(expiresAt - this.#clock.now()))
    return { op: 'put', keyspace: this.keyspace, key: toJson(key), value: toJson(value), ttl }
  }

  /**
   * Stores all, or nothing if the server refuses one. In a batch, each put of a new unique value would have a two-phase commit
   * of its own.
   */
  async #commitsAll(operations: readonly object[]): Promise<boolean> {
    try {
      await this.client.api.write({ method: 'POST', path: '/v1/txn', body: { operations, intent: 'batch' } })
      return true
    } catch (error) {
      if (error instanceof ServerError && error.status < 500) return false
      throw error
    }
  }

  async #batch(operations: readonly object[]): Promise<JsonResult[]> {
    const results = await this.#send(operations)
    for (const { error } of results) if (error !== undefined) throw new ServerError(error)
    return results
  }

  async #send(operations: readonly object[]): Promise<JsonResult[]> {
    const { results } = await this.client.api.write<{ results: JsonResult[] }>({
      method: 'POST',
      path: '/v1/batch',
      body: { operations },
    })
    return results
  }
}

function toJson(bytes: Uint8Array): JsonBytes {
  return { base64: Buffer.from(bytes).toString('base64') }
}

function fromJson(json: JsonBytes): Uint8Array {
  return typeof json === 'string' ? Buffer.from(json) : Buffer.from(json.base64, 'base64')
}

/**
 * The client's public types. They mirror the embedded store's API, but reads are asynchronous. Guide: docs/client.md
 */

/// <reference lib="esnext.disposable" preserve="true" />

import type { IndexKeysOf } from '@orbitkv/store/database'
import type { KeyspaceDefinition, PartialDefinition } from '@orbitkv/store/typed-rules'
import type { TypedKeyspace } from './keyspace-types.ts'
import type { ReadBytes } from './read-bytes.ts'

export type { ReadBytes }

/** A key or value. Strings are encoded as UTF-8. */
export type Bytes = string | Uint8Array
export type Consistency = 'strong' | 'session' | 'eventual'
export type Acknowledgement = 'one' | 'quorum' | 'all'

export type Pem = string | Uint8Array

export interface TlsOptions {
  readonly ca?: Pem | readonly Pem[] | undefined
  readonly cert?: Pem | readonly Pem[] | undefined
  readonly key?: Pem | readonly (Pem | { readonly pem: Pem; readonly passphrase?: string | undefined })[] | undefined
  readonly servername?: string | undefined
}

/**
 * The `tls` of a `ConnectOptions` value. It takes any `TlsOptions` and can also be passed to Node's own functions, which
 * declare only Buffers. No checked type does both, so `connect` checks the fields instead.
 */
export type SharedTlsOptions = {
  // biome-ignore lint/suspicious/noExplicitAny: see above
  readonly [Field in keyof TlsOptions]: Field extends 'servername' ? TlsOptions[Field] : any
}

export interface ConnectOptions {
  /** Has no effect, because every client is strict. */
  readonly strict?: true
  /** The user to log in as. By default, the username and password come from the first URL. */
  readonly username?: string
  readonly password?: string
  /**
   * A token to use instead of a password, or a function that obtains one. The function is called again when its token
   * expires.
   */
  readonly token?: string | (() => string | PromiseLike<string>)
  /** TLS options for `https:` URLs. Not available in browsers. */
  readonly tls?: SharedTlsOptions
  /** How requests are sent. Default: `websocket`, which falls back to HTTP if the WebSocket upgrade fails. */
  readonly transport?: 'websocket' | 'http'
  /** The time limit for a call, including all its retries, in milliseconds. Default: 15,000. */
  readonly timeout?: number
  /** Milliseconds of silence after which a node counts as failed. Default: 5,000. */
  readonly attemptTimeout?: number
  /** The size of the HTTP connection pool for each node. Watches do not use it. Default: 16. */
  readonly connections?: number
  readonly consistency?: Consistency
  readonly ack?: Acknowledgement
  /**
   * Whether to discover the cluster's nodes. Set it to false behind a load balancer, to use only the given URLs. Default:
   * true, unless the first URL has a path.
   */
  readonly discover?: boolean
  /** Whether to retry a write whose outcome is unknown. If false, a lost reply fails the call. Default: true. */
  readonly retryWrites?: boolean
  /**
   * With `always`, `connect`, watches and actor connections keep trying through an outage of any length, and a failure
   * of the token function is retried like one of the server. By default, a stream gives up after `timeout`.
   */
  readonly reconnect?: 'always' | undefined
  /**
   * Returns the W3C `traceparent` of the caller's current span, and runs at the start of each call. The server's spans
   * become children of that span. If it is not sampled, the server starts no trace. An invalid value is not sent.
   */
  readonly traceparent?: (() => string | undefined) | undefined
}

export interface CallOptions {
  readonly timeout?: number | undefined
  /** Aborting the signal rejects the call with the signal's reason. An aborted write may still take effect. */
  readonly signal?: AbortSignal | undefined
}

export interface ReadOptions extends CallOptions {
  /** The consistency level. Default: the level given to `connect`, or else `strong`. */
  readonly consistency?: Consistency | undefined
  /** Another client's `session` token. A read with `session` consistency then also sees that client's writes. */
  readonly session?: string | undefined
}

export interface WriteOptions extends CallOptions {
  /** How many replicas must acknowledge the write. Default: the level given to `connect`, or else `quorum`. */
  readonly ack?: Acknowledgement | undefined
  /** Writes that repeat this key within ten minutes are applied only once, even across clients and restarts. */
  readonly idempotencyKey?: string | undefined
}

export interface ExpiryOptions {
  /** Milliseconds until the key expires. */
  readonly ttl?: number
  readonly lease?: number
}

export interface DeleteOptions extends WriteOptions {
  /** Fails with `store.conflict` unless the key is at this revision; 0 means absent. */
  readonly ifRevision?: number
}

export interface PutOptions extends DeleteOptions, ExpiryOptions {
  readonly ifAbsent?: boolean
}

export interface Bounds {
  readonly gt?: Bytes
  readonly gte?: Bytes
  readonly lt?: Bytes
  readonly lte?: Bytes
}

export interface RangeOptions extends Bounds, ReadOptions {
  readonly prefix?: Bytes
  readonly reverse?: boolean
  readonly limit?: number
  /** If true, only keys are fetched, and each entry has an empty value. */
  readonly keysOnly?: boolean
  /** The `cursor` returned with the previous page. The scan continues after that page. `null` and `''` mean the first page. */
  readonly cursor?: string | null | undefined
}

export interface Entry<Data extends Uint8Array = Uint8Array> {
  readonly key: Data
  readonly value: Data
  /** The revision at which the key was written. Each shard counts separately, so compare revisions of one key only. */
  readonly revision: number
  /** When the key expires, as Unix time in milliseconds. */
  readonly expiresAt?: number
  /** If the key holds a Redis collection, the collection's type. `value` is then empty. */
  readonly collection?: string
  /** When this version was written, as Unix time in milliseconds. Only `history` sets this field. */
  readonly time?: number
}

export interface Page<Data extends Uint8Array = Uint8Array> {
  readonly entries: Entry<Data>[]
  /** Pass this as the `cursor` option to fetch the next page. It is undefined on the last page. */
  readonly cursor: string | undefined
}

export interface Reader {
  /** Resolves to the value, or to undefined if the key does not exist. */
  get(key: Bytes, options?: ReadOptions): Promise<ReadBytes | undefined>
  /** Like `get`, but resolves to the whole entry, which includes the revision. */
  getEntry(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined>
  /** Resolves to the values in the order of `keys`, with undefined for each missing key. */
  getMany(keys: readonly Bytes[], options?: ReadOptions): Promise<(ReadBytes | undefined)[]>
  /** Resolves to whether the key exists. */
  has(key: Bytes, options?: ReadOptions): Promise<boolean>
  /**
   * Iterates over a range in key order, across all shards. It fetches page by page, with a timeout for each page.
   *
   * @example
   * for await (const { key, value } of client.range({ prefix: 'user:' })) console.log(key, value)
   */
  range(options?: RangeOptions): AsyncIterable<Entry<ReadBytes>>
  /** The `*Async` methods are aliases of those above, so that code written for the embedded store also runs here. */
  getAsync: Reader['get']
  getManyAsync: Reader['getMany']
  hasAsync: Reader['has']
  rangeAsync: Reader['range']
}

/** A read-only view, fixed at one revision of each shard. It is readable while the server retains those revisions. */
export interface Snapshot extends Reader, Disposable {
  readonly token: string
  /**
   * Whether it is known to have all or nothing of each transaction. Undefined if it was opened from a token.
   */
  readonly isWhole?: boolean | undefined
  /** Fetches one page of a range. */
  page(options?: RangeOptions): Promise<Page<ReadBytes>>
  /** Refuses further reads. The snapshot holds nothing on the server. */
  close(): void
}

export interface SnapshotOptions extends CallOptions {
  /** The state to read: a time in the past, or the `token` of another snapshot. Default: now. */
  readonly at?: Date | string
}

export interface BatchBuilder {
  /** Adds a put to the batch. */
  put(key: Bytes, value: Bytes, options?: ExpiryOptions): this
  /** Adds a delete to the batch. A missing key is not an error. */
  delete(key: Bytes): this
  readonly size: number
  /** Applies all writes atomically, and resolves to the revision on the shard of the first key. */
  commit(options?: WriteOptions): Promise<number>
}

/** A transaction reads from a snapshot and also sees its own uncommitted writes, whose entries have revision 0. */
export interface Transaction extends Reader {
  /** Buffers a put until the transaction commits. */
  put(key: Bytes, value: Bytes, options?: ExpiryOptions): void
  /** Buffers a delete until the transaction commits. */
  delete(key: Bytes): void
}

export interface TransactOptions extends Omit<WriteOptions, 'idempotencyKey'> {
  /** The maximum number of times to run the function. Default: 10, or until `timeout` once it has had to queue. */
  readonly attempts?: number
  /** Starts on a snapshot of all shards, so that the reads need no validation. Writes are refused. */
  readonly readOnly?: boolean
}

export type StreamStatus = 'connecting' | 'connected' | 'reconnecting' | 'closed'

export interface WatchOptions extends CallOptions {
  /** Called when the status changes, and after each failed attempt to connect. `error` is the cause, if there is one. */
  readonly onStatus?: ((status: StreamStatus, error?: unknown) => void) | undefined
  readonly key?: Bytes
  readonly prefix?: Bytes
  readonly range?: Bounds
  /** Where to start: the `resumeFrom` of an earlier watch, or the `token` of a snapshot. Default: now. */
  readonly from?: string | undefined
}

export type WatchChange<Data extends Uint8Array = Uint8Array> = {
  readonly key: Data
  readonly revision: number
  readonly time: number
  /** Whether this is the last change that the watch delivers for this revision. */
  readonly last: boolean
} & (
  | { readonly kind: 'put'; readonly value: Data; readonly collection?: string }
  | { readonly kind: 'delete' | 'expire' | 'evict'; readonly value: undefined }
)

/** A stream of events that reconnects automatically. See `ConnectOptions.reconnect` for how long it tries. */
export interface Watch<Event = WatchChange> extends AsyncIterableIterator<Event>, AsyncDisposable {
  /** Resolves once the server has opened the stream. */
  readonly ready: Promise<void>
  /** The stream's position. Pass it as `from` to a new watch to continue after the events consumed so far. */
  readonly resumeFrom: string | undefined
  readonly status: StreamStatus
  /** Ends the stream, and with it any `for await` loop over it. */
  close(): void
}

export interface Leases {
  /** Creates a lease and resolves to its id. The lease expires after `ttl` milliseconds unless it is kept alive. */
  grant(ttl: number, options?: CallOptions): Promise<number>
  /** Renews the lease, and resolves to its full time to live in milliseconds. */
  keepAlive(id: number, options?: CallOptions): Promise<number>
  /** Ends the lease and deletes its keys. */
  revoke(id: number, options?: CallOptions): Promise<void>
  /** Resolves to the milliseconds until the lease expires, or to undefined if it has ended. */
  timeLeft(id: number, options?: CallOptions): Promise<number | undefined>
}

export interface Tokens {
  /**
   * Issues an access token for this client's user, restricted by ACL rules such as `['~user:7:*', '+@read']`. The token
   * expires after `ttl` milliseconds (default: 15 minutes).
   */
  issue(rules: readonly string[], options?: CallOptions & { readonly ttl?: number }): Promise<string>
  /** Invalidates a token before it expires. */
  revoke(token: string, options?: CallOptions): Promise<void>
}

export type Query = Readonly<Record<string, Bytes | number | boolean | undefined>>

export interface ApiCall {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  /** The URL path, already percent-encoded. See `encodePathSegment`. */
  readonly path: string
  readonly query?: Query
  /** Routes the call to the leader of the shard that owns this key. Without a key, any node may receive the call. */
  readonly key?: Bytes | undefined
  readonly headers?: Readonly<Record<string, string>>
  /** Extra headers that are omitted from retries once an earlier attempt may have been executed. */
  readonly firstHeaders?: Readonly<Record<string, string>> | undefined
  /** Obtains further headers for each attempt. A failure is treated like one of the token function. */
  readonly obtainHeaders?: (() => PromiseLike<Readonly<Record<string, string>>>) | undefined
  /** Runs each attempt of a call by calling `send`, which takes further headers. `key` is the idempotency key. */
  readonly runAttempt?: <Reply>(
    send: (headers: Readonly<Record<string, string>>) => Promise<Reply>,
    key: string | undefined,
  ) => Promise<Reply>
  /** The request body, which is sent as JSON. */
  readonly body?: unknown
}

/**
 * Low-level access to any HTTP API route, using the client's connections, credentials, deadlines and failover. Other
 * features are built on this interface.
 */
export interface Api {
  /** Calls a route that is safe to repeat. */
  call<Reply>(call: ApiCall, options?: CallOptions): Promise<Reply>
  /** Calls a route with the consistency level and the session token. */
  read<Reply>(call: ApiCall, options?: ReadOptions): Promise<Reply>
  /** Calls a route with the acknowledgement level and an idempotency key, which the route must honour. */
  write<Reply>(call: ApiCall, options?: WriteOptions & OutputOptions): Promise<Reply>
  /**
   * Subscribes to an event stream. The route must send a `progress` event first, and then some event at least every 5
   * s. If `call` is a function, it is called again for each reconnection. The client's writes wait until the stream is
   * open, unless `holdsWrites` is false. `onOpen` gets the data of each first event.
   */
  subscribe<Data, Event>(
    call: ApiCall | (() => ApiCall),
    decode: (data: Data) => Event,
    options?: Pick<WatchOptions, 'from' | 'timeout' | 'signal' | 'onStatus'> &
      OutputOptions & { readonly holdsWrites?: boolean; readonly onOpen?: (data: never) => void },
  ): Watch<Event>
}

export interface OutputOptions {
  /**
   * Called with the data of each `output` event in a stream. If it is set for a write, the client expects the reply to
   * be an event stream that ends with a `result` event.
   */
  readonly onOutput?: ((data: never) => void) | undefined
}

export interface Client extends Reader, AsyncDisposable {
  /** Writes a key and resolves to its new revision. The key and value are copied before the call returns. */
  put(key: Bytes, value: Bytes, options?: PutOptions): Promise<number>
  /** Deletes a key and resolves to whether it existed. */
  delete(key: Bytes, options?: DeleteOptions): Promise<boolean>
  /** Starts a batch of writes, which is sent when it is committed. */
  batch(): BatchBuilder
  /**
   * Runs a serializable transaction. The function runs again after a conflict, so it must have no side effects.
   *
   * @example
   * await client.transact(async (tx) => {
   *   if (await tx.has('seat:12')) throw new Error('the seat is taken')
   *   tx.put('seat:12', 'ann')
   * })
   */
  transact<Result>(run: (tx: Transaction) => Result | PromiseLike<Result>, options?: TransactOptions): Promise<Result>
  /** Fetches one page of a range, with at most `limit` entries (default: 100). */
  page(options?: RangeOptions): Promise<Page<ReadBytes>>
  /**
   * Iterates over the retained versions of a key, newest first, including those from before a deletion.
   */
  history(key: Bytes, options?: ReadOptions): AsyncIterable<Entry<ReadBytes>>
  /** Opens a consistent view of all shards, now or at a past time. */
  snapshot(options?: SnapshotOptions): Promise<Snapshot>
  /**
   * Streams changes, including every write that this client starts afterwards.
   *
   * @example
   * for await (const change of client.watch({ prefix: 'seat:' })) console.log(change.kind, change.key)
   */
  watch(options?: WatchOptions): Watch<WatchChange<ReadBytes>>
  /** Opens a typed keyspace, and declares its indexes. It is the same keyspace that the embedded store has under this name. */
  keyspace<Key, Value, IndexName extends string = never, const Indexes = unknown, Partitioned extends boolean = false>(
    name: string,
    options: KeyspaceDefinition<Key, Value, IndexName, Indexes, Partitioned>,
  ): TypedKeyspace<Key, Value, IndexName, IndexKeysOf<Value, Indexes, Key, Partitioned>>
  /** Opens a keyspace whose codecs default to `utf8` and `structured()`. The first type argument is that of the values. */
  keyspace<
    Value = unknown,
    Key = string,
    IndexName extends string = string,
    const Indexes = unknown,
    Partitioned extends boolean = false,
  >(
    name: string,
    options?: PartialDefinition<Value, Key, IndexName, Indexes, Partitioned>,
  ): TypedKeyspace<Key, Value, IndexName, IndexKeysOf<Value, Indexes, Key, Partitioned>>
  readonly leases: Leases
  readonly tokens: Tokens
  /** An opaque token that covers this client's reads and writes so far. See `ReadOptions.session`. */
  readonly session: string
  readonly api: Api
  /** Ends watches, waits for the calls in progress and closes the connections. */
  close(): Promise<void>
}

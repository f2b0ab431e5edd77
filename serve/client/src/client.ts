/** `connect`, and the client that it returns. */

import { Batcher } from './batcher.ts'
import {
  checkInteger,
  decodeBytes,
  deleteOperation,
  encodePathSegment,
  type JsonEntry,
  type Operation,
  putOperation,
  refuseOption,
} from './encoding.ts'
import { clientErrors } from './errors.ts'
import { remoteLeases } from './leases.ts'
import { RemoteReader, RemoteSnapshot } from './reader.ts'
import { isTransient } from './retry.ts'
import { transact } from './transaction.ts'
import { Transport } from './transport.ts'
import type {
  Api,
  BatchBuilder,
  Bytes,
  Client,
  ConnectOptions,
  DeleteOptions,
  Entry,
  ExpiryOptions,
  Leases,
  PutOptions,
  ReadOptions,
  Snapshot,
  SnapshotOptions,
  Transaction,
  TransactOptions,
  Watch,
  WatchChange,
  WatchOptions,
  WriteOptions,
} from './types.ts'

/** Tries each URL once, so a wrong address or password fails here. */
export async function connect(url: string | readonly string[], options: ConnectOptions = {}): Promise<Client> {
  const urls = [url].flat()
  const transport = new Transport(urls, options)
  for (let tried = 1; ; tried++) {
    try {
      await transport.discover()
      return new HttpClient(transport)
    } catch (error) {
      if (tried < urls.length && isTransient(error)) continue
      await transport.close()
      throw error
    }
  }
}

class HttpClient extends RemoteReader implements Client {
  readonly api: Api
  readonly leases: Leases

  constructor(transport: Transport) {
    super({ transport, batcher: new Batcher(transport) })
    this.api = transport
    this.leases = remoteLeases(transport)
  }

  get session(): string {
    return this.remote.transport.session
  }

  async put(key: Bytes, value: Bytes, options: PutOptions = {}): Promise<number> {
    const { ifAbsent = false, ifRevision = ifAbsent ? 0 : undefined } = options
    if (ifAbsent && ifRevision !== 0)
      throw clientErrors.bad_argument({ name: 'ifRevision', expected: '0 with ifAbsent' })
    return (await this.#write<{ revision: number }>(putOperation(key, value, options), ifRevision, options)).revision
  }

  async delete(key: Bytes, options: DeleteOptions = {}): Promise<boolean> {
    return (await this.#write<{ deleted: boolean }>(deleteOperation(key), options.ifRevision, options)).deleted
  }

  batch(): BatchBuilder {
    return new AtomicBatch(this.api)
  }

  transact<Result>(
    run: (tx: Transaction) => Result | PromiseLike<Result>,
    options: TransactOptions = {},
  ): Promise<Result> {
    return transact(this.remote, run, options)
  }

  async *history(key: Bytes, options: ReadOptions = {}): AsyncIterable<Entry> {
    const path = `/v1/history/${encodePathSegment(key)}`
    let cursor: string | undefined
    do {
      const page = await this.readPage(path, { cursor }, options)
      yield* page.entries
      cursor = page.cursor
    } while (cursor !== undefined)
  }

  async snapshot(options: SnapshotOptions = {}): Promise<Snapshot> {
    const { at } = options
    refuseOption(options, 'revision', 'revisions are per shard')
    if (typeof at === 'string') return new RemoteSnapshot(this.remote, at)
    if (at === undefined || at instanceof Date)
      return RemoteSnapshot.take(this.remote, { time: at?.getTime() }, options)
    throw clientErrors.bad_argument({ name: 'at', expected: 'a Date or the token of a snapshot' })
  }

  watch(options: WatchOptions = {}): Watch {
    const { key, prefix, range, from } = options
    refuseOption(options, 'previous', 'the HTTP API does not send previous values')
    if (from !== undefined && (typeof from !== 'string' || !/^[!-~]+$/.test(from))) {
      throw clientErrors.bad_argument({
        name: 'from',
        expected: 'the resumeFrom of a watch or the token of a snapshot',
      })
    }
    return this.api.subscribe(
      { method: 'GET', path: '/v1/watch', query: { key, prefix, ...range } },
      decodeChange,
      options,
    )
  }

  close(): Promise<void> {
    return this.remote.transport.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #write<Result>(operation: Operation, ifRevision: number | undefined, options: WriteOptions): Promise<Result> {
    const { transport, batcher } = this.remote
    checkInteger('ifRevision', ifRevision, 0)
    const idempotencyKey = transport.idempotencyKey(options)
    return batcher.run({ ...operation, ifRevision, idempotencyKey }, transport.writeQuery(options), options)
  }
}

class AtomicBatch implements BatchBuilder {
  readonly #api: Api
  readonly #operations: Operation[] = []
  #isCommitted = false

  constructor(api: Api) {
    this.#api = api
  }

  get size(): number {
    return this.#operations.length
  }

  put(key: Bytes, value: Bytes, options?: ExpiryOptions): this {
    this.#assertOpen()
    this.#operations.push(putOperation(key, value, options))
    return this
  }

  delete(key: Bytes): this {
    this.#assertOpen()
    this.#operations.push(deleteOperation(key))
    return this
  }

  async commit(options?: WriteOptions): Promise<number> {
    this.#assertOpen()
    this.#isCommitted = true
    const body = { operations: this.#operations }
    return (await this.#api.write<{ revision: number }>({ method: 'POST', path: '/v1/txn', body }, options)).revision
  }

  #assertOpen(): void {
    if (this.#isCommitted) throw clientErrors.closed({ what: 'batch' })
  }
}

function decodeChange(json: JsonEntry & Pick<WatchChange, 'kind' | 'time' | 'last'>): WatchChange {
  const { kind, revision, time, last, type } = json
  const common = { key: decodeBytes(json.key), revision, time, last }
  if (kind !== 'put') return { kind, ...common, value: undefined }
  return { kind, ...common, value: decodeBytes(json.value), ...(type !== 'string' && { collection: type }) }
}

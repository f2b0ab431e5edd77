/** `connect`, and the client that it returns. */

import { type KeyspaceDefinition, withCodecs } from '@orbitkv/store/typed-rules'
import { AtomicBatch } from './atomic-batch.ts'
import { Batcher } from './batcher.ts'
import { checkNames, checkOptions, refuseOption } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { KeyTurns } from './key-turns.ts'
import { RemoteKeyspace } from './keyspace.ts'
import { remoteLeases } from './leases.ts'
import type { Platform } from './platform.ts'
import type { LoadQueries } from './queries/index.ts'
import type { RemoteTransaction } from './queries/transaction.ts'
import { RemoteSnapshot } from './reader.ts'
import { isTransient, retry } from './retry.ts'
import { Transport } from './transport.ts'
import type {
  Api,
  Bytes,
  CallOptions,
  Client,
  ConnectOptions,
  Entry,
  Leases,
  ReadBytes,
  ReadOptions,
  SnapshotOptions,
  TlsOptions,
  Tokens,
  TransactOptions,
  Watch,
  WatchChange,
  WatchOptions,
} from './types.ts'
import { watchChanges } from './watch.ts'
import { RemoteWriter } from './writer.ts'

export type Connect = (
  url: string | readonly string[],
  options?: ConnectOptions & { readonly tls?: TlsOptions },
) => Promise<Client>

export function connectWith(platform: Platform): Connect {
  return async (url, options = {}) => {
    const urls = [url].flat()
    const transport = new Transport(platform, urls, options, loadQueries)
    const patience = { timeoutMs: Infinity, isRepeatable: true }
    for (let tried = 1; ; tried++) {
      try {
        await (options.reconnect === 'always' ? retry(() => transport.connect(), patience) : transport.connect())
        return new RemoteClient(transport)
      } catch (error) {
        if (tried < urls.length && isTransient(error)) continue
        await transport.close()
        throw error
      }
    }
  }
}

export type CreateClient = (...args: Parameters<Connect>) => Client

export function createClientWith(platform: Platform): CreateClient {
  return (url, options = {}) => {
    const page: string | undefined = Object(globalThis).location?.href
    const given = [url].flat()
    const isPath = (text: string): boolean => text?.[0] === '/'
    const urls = given.map((text) => (isPath(text) ? new URL(text, page ?? 'http://localhost').href : text))
    // Server rendering makes the client too, but does not use it.
    const transport = new Transport(
      page === undefined && given.some(isPath) ? withoutPage : platform,
      urls,
      options,
      loadQueries,
    )
    return new RemoteClient(transport)
  }
}

const withoutPage: Platform = {
  http: () => ({ open: refusePath, close() {} }),
  openSocket: refusePath,
}

function refusePath(): never {
  throw clientErrors.bad_argument({ name: 'url', expected: 'absolute outside a web page' })
}

/** Returns its argument. Every client has the types of `Database`. */
export function asDatabase(client: Client): Client {
  return client
}

/** Keeps the module, because each `import()` costs a path resolution in Node. A failed download is tried again. */
const loadQueries: LoadQueries = async () => {
  // biome-ignore lint/suspicious/noImportCycles: this import runs only after the client has loaded.
  loadQueries.loaded ??= await import('./queries/index.ts')
  return loadQueries.loaded
}

export class RemoteClient extends RemoteWriter implements Client {
  declare readonly api: Api
  declare readonly leases: Leases
  declare readonly tokens: Tokens

  constructor(transport: Transport) {
    const turns = new KeyTurns()
    super(
      {
        transport,
        batcher: new Batcher(transport, turns),
        turns,
        declarations: new Map(),
      },
      {},
    )
    this.api = transport
    this.leases = remoteLeases(transport)
    this.tokens = remoteTokens(transport)
  }

  get session(): string {
    return this.remote.transport.session
  }

  batch(): AtomicBatch {
    return new AtomicBatch(this.remote)
  }

  keyspace<Key, Value>(
    name: string,
    options?: Partial<KeyspaceDefinition<Key, Value, string>>,
  ): RemoteKeyspace<Key, Value> {
    return new RemoteKeyspace(this.remote, name, withCodecs(options))
  }

  transact<Result>(
    run: (tx: RemoteTransaction) => Result | PromiseLike<Result>,
    options: TransactOptions = {},
  ): Promise<Result> {
    return (
      loadQueries.loaded?.transact(this.remote, run, options) ?? loadQueries().then(() => this.transact(run, options))
    )
  }

  async *history(key: Bytes, options?: ReadOptions): AsyncIterable<Entry<ReadBytes>> {
    yield* (await loadQueries()).history(this.remote.transport, key, options)
  }

  async snapshot(options: SnapshotOptions = {}): Promise<RemoteSnapshot> {
    checkOptions(options)
    const { at } = options
    refuseOption(options, 'revision', 'revisions are per shard')
    checkNames(options, 'snapshot')
    if (typeof at === 'string') return new RemoteSnapshot(this.remote, at)
    if (at !== undefined && !(at instanceof Date))
      throw clientErrors.bad_argument({ name: 'at', expected: 'a Date or the token of a snapshot' })
    return (await loadQueries()).takeWholeSnapshot(this.remote, at, options)
  }

  watch(options: WatchOptions = {}): Watch<WatchChange<ReadBytes>> {
    return watchChanges(this.remote.transport, options, undefined, (change) => change)
  }

  close(): Promise<void> {
    const { transport, turns } = this.remote
    return turns.drain(transport.timeoutOf({}))?.then(() => transport.close()) ?? transport.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

/** A retried request issues a second token, which is harmless because nobody receives the first. */
function remoteTokens(transport: Transport): Tokens {
  const post = <Reply>(path: string, body: object, options?: CallOptions): Promise<Reply> =>
    transport.call({ method: 'POST', path, body }, options)
  return {
    async issue(rules, options = {}) {
      checkNames(options, 'tokens.issue')
      return (await post<{ token: string }>('/v1/tokens', { rules, ttl: options.ttl }, options)).token
    },
    async revoke(token, options) {
      checkNames(options, 'tokens.revoke')
      await post('/v1/tokens/revoke', { token }, options)
    },
  }
}

/** `connect`, and the client that it returns. */

import { warnOnce } from '@orbitkv/base'
import { portableClock } from '@orbitkv/runtime/portable'
import { argumentErrors, type KeyspaceDefinition, RetryQueues } from '@orbitkv/store/typed-rules'
import { AtomicBatch } from './atomic-batch.ts'
import { Batcher } from './batcher.ts'
import { checkNames, refuseOption } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { KeyTurns } from './key-turns.ts'
import { RemoteKeyspace } from './keyspace.ts'
import type { ClientDatabase } from './keyspace-types.ts'
import { remoteLeases } from './leases.ts'
import type { Platform } from './platform.ts'
import type * as Queries from './queries/index.ts'
import { RemoteSnapshot } from './reader.ts'
import { isTransient, retry } from './retry.ts'
import { transact } from './transaction.ts'
import { Transport } from './transport.ts'
import type {
  Api,
  BatchBuilder,
  Bytes,
  CallOptions,
  Client,
  ConnectOptions,
  Entry,
  Leases,
  ReadBytes,
  ReadOptions,
  Snapshot,
  SnapshotOptions,
  TlsOptions,
  Tokens,
  Transaction,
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
    // The first call discovers the nodes, and corrects this if they are old.
    transport.isUpgraded = transport.takesAllOperations = true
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

/** Returns the same client, with the types of indexes, counts and pages. */
export function asDatabase(client: Client): ClientDatabase {
  return client as ClientDatabase
}

let queries: typeof Queries | undefined

/** Keeps the module, because each `import()` costs a path resolution in Node. A failed download is tried again. */
async function loadQueries(): Promise<typeof Queries> {
  // biome-ignore lint/suspicious/noImportCycles: this import runs only after the client has loaded.
  queries ??= await import('./queries/index.ts')
  return queries
}

class RemoteClient extends RemoteWriter implements ClientDatabase {
  declare readonly isStrict: boolean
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
        retries: new RetryQueues(portableClock),
        declarations: new Map(),
      },
      {},
    )
    this.isStrict = transport.isStrict
    this.api = transport
    this.leases = remoteLeases(transport)
    this.tokens = remoteTokens(transport)
  }

  get session(): string {
    return this.remote.transport.session
  }

  batch(): BatchBuilder {
    return new AtomicBatch(this.remote)
  }

  keyspace<Key, Value>(name: string, options: KeyspaceDefinition<Key, Value>): RemoteKeyspace<Key, Value> {
    return new RemoteKeyspace(this.remote, name, options)
  }

  transact<Result>(
    run: (tx: Transaction) => Result | PromiseLike<Result>,
    options: TransactOptions = {},
  ): Promise<Result> {
    return transact(this.remote, run, options)
  }

  async *history(key: Bytes, options?: ReadOptions): AsyncIterable<Entry<ReadBytes>> {
    yield* (await loadQueries()).history(this.remote.transport, key, options)
  }

  async snapshot(options: SnapshotOptions = {}): Promise<Snapshot> {
    const { at } = options
    refuseOption(options, 'revision', 'revisions are per shard')
    checkNames(options, 'snapshot', this.isStrict)
    if (typeof at === 'string') return new RemoteSnapshot(this.remote, at)
    if (at !== undefined && !(at instanceof Date))
      throw clientErrors.bad_argument({ name: 'at', expected: 'a Date or the token of a snapshot' })
    const snapshot = await RemoteSnapshot.take(this.remote, { time: at?.getTime() }, options)
    // An older server does not say whether a snapshot is whole, but that of a single shard always is.
    if (this.isStrict && !(snapshot.isWhole ?? !snapshot.token.includes(','))) throw argumentErrors.snapshot_not_whole()
    if (snapshot.isWhole === false) warnOnce('ORBIT_SNAPSHOT_NOT_WHOLE', 'a snapshot may have part of a transaction')
    return snapshot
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
  const post = async <Reply>(path: string, body: object, options?: CallOptions): Promise<Reply> => {
    transport.requireUpgraded('a token')
    return transport.call({ method: 'POST', path, body }, options)
  }
  return {
    async issue(rules, options = {}) {
      checkNames(options, 'tokens.issue', transport.isStrict)
      return (await post<{ token: string }>('/v1/tokens', { rules, ttl: options.ttl }, options)).token
    },
    async revoke(token, options) {
      checkNames(options, 'tokens.revoke', transport.isStrict)
      await post('/v1/tokens/revoke', { token }, options)
    },
  }
}

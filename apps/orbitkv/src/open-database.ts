/** `openDatabase` on Node: opens a directory, or loads the client for a URL or for a directory that another process shares. */

import { hasCode } from '@orbitkv/base'
import type { Client, ConnectOptions } from '@orbitkv/client'
import { realClock } from '@orbitkv/runtime'
import { EmbeddedDatabase, storeErrors } from '@orbitkv/store'
import type { OrbitDatabase } from '@orbitkv/store/database'
import { checkOptionNames } from '@orbitkv/store/typed-codec'
import { type OpenValues, openConfig } from './config.ts'
import { openErrors } from './engines.ts'
import { type OpenOptions, open } from './open.ts'
import type { Store } from './store.ts'
import { Successor } from './successor.ts'

/** Of several processes that start together with `share`, one has the lock before it has opened its socket. */
const ownerWaitMs = 15_000
const ownerPollMs = 50

/** The options of `open` apply to an embedded store, and those of `connect` to a client. Each place ignores the others. */
export interface OpenDatabaseOptions extends OpenOptions, ConnectOptions {}

/** A database, with the store or the client that it uses. */
export interface OpenedDatabase extends OrbitDatabase {
  /** Whether this process has the store. If not, it has a client. */
  readonly isEmbedded: boolean
  /** The embedded store, for backups, orders and raw keys. Throws `open.other_handle` unless `isEmbedded` is true. */
  readonly store: Store
  /** The client, for actors, tokens and raw keys. Throws `open.other_handle` if `isEmbedded` is true. */
  readonly client: Client
}

const clientNames = Object.keys({
  strict: true,
  username: true,
  password: true,
  token: true,
  tls: true,
  transport: true,
  timeout: true,
  attemptTimeout: true,
  connections: true,
  consistency: true,
  ack: true,
  discover: true,
  retryWrites: true,
  reconnect: true,
  traceparent: true,
} satisfies Record<keyof ConnectOptions, true>)

/** An owner has no users. Whoever can reach its socket has every right, and a login would be refused. */
const ownerClientNames = clientNames.filter((name) => !['username', 'password', 'token'].includes(name))

const storeNames = Object.keys({
  ...openConfig.settings,
  strict: true,
  createIfMissing: true,
  readOnly: true,
  share: true,
  waitForLock: true,
  replica: true,
  syncOnLoop: true,
  deferUnsyncedWrites: true,
  memoryShares: true,
  tiering: true,
  progress: true,
  disk: true,
  clock: true,
  randomUint32: true,
  table: true,
} satisfies Record<Exclude<keyof OpenOptions, keyof OpenValues>, true>)

/**
 * Opens the database in a directory, at the URL of a server, or at several URLs of a cluster. If another process has opened
 * the directory with `share`, it connects to that process, and with `share` it takes over when that process ends. `:memory:` gives an
 * empty database that is not stored. It also takes a store or client that is open already,
 * such as `actors.store`, and leaves closing that to its owner. Fails with the errors of `open` or `connect`.
 *
 * @example
 * import { openDatabase } from 'orbitkv'
 *
 * const db = await openDatabase('./shop')
 * const people = db.keyspace<{ email: string }>('people', { indexes: { byEmail: { by: (one) => one.email } } })
 * await people.put('ada', { email: 'ada@example.com' })
 * console.log(await people.index('byEmail').get('ada@example.com'))
 * await db.close()
 */
export async function openDatabase(
  where: string | readonly string[] | Store | Client,
  options: OpenDatabaseOptions = {},
): Promise<OpenedDatabase> {
  if (typeof options !== 'object' || options === null) throw badArgument('options', 'an object', String(options))
  if (typeof where === 'string' || Array.isArray(where)) {
    checkOptionNames(options, [...new Set([...clientNames, ...storeNames])], 'openDatabase')
    const successor =
      typeof where === 'string' && options.share ? new Successor(where, optionsAmong(storeNames, options)) : undefined
    const handle = await openHandle(where, options, successor)
    return databaseOn(handle, () => handle.close().finally(() => successor?.close()))
  }
  if (where instanceof URL) throw badArgument('the database', 'a string', 'a URL object')
  if (typeof Object(where).keyspace !== 'function' || typeof Object(where).put !== 'function')
    throw badArgument('the database', 'a directory, URLs, a store or a client', String(where))
  checkOptionNames(options, [], 'openDatabase of a store or client')
  return databaseOn(where as Store | Client, async () => {})
}

async function openHandle(
  where: string | readonly string[],
  options: OpenDatabaseOptions,
  successor: Successor | undefined,
): Promise<Store | Client> {
  if (typeof where !== 'string' || where.includes('://')) {
    // To ignore this option would let a program write that has asked not to.
    if (options.readOnly)
      throw badArgument('readOnly', 'left out for a URL (connect as a user who cannot write)', 'true')
    return connectTo(where, options)
  }
  const { clock = realClock, share, readOnly, disk } = options
  for (const deadlineMs = clock.monotonic() + (share ? ownerWaitMs : 0); ; await clock.sleep(ownerPollMs)) {
    try {
      return await open(where, optionsAmong(storeNames, options))
    } catch (error) {
      if (!hasCode(error, 'disk.locked') || readOnly || disk) throw error
      const client = await connectToOwner(where, options, successor)
      if (client !== undefined) return client
      if (clock.monotonic() >= deadlineMs) throw error
    }
  }
}

/** Resolves to undefined if the directory's owner does not share it. */
async function connectToOwner(
  directory: string,
  options: OpenDatabaseOptions,
  successor: Successor | undefined,
): Promise<Client | undefined> {
  const clientOptions: ConnectOptions = optionsAmong(ownerClientNames, options)
  // With `reconnect`, the client would wait for ever for an owner that does not share.
  const { reconnect: _, ...impatient } = clientOptions
  const path = /^\.{0,2}\//.test(directory) ? directory : `./${directory}`
  try {
    await (await connectTo(path, impatient)).close()
    const { connectToDirectory } = await import('@orbitkv/client/directory')
    return await connectToDirectory(path, clientOptions, () => successor?.takeOver())
  } catch (error) {
    if (hasCode(error, 'client.unreachable')) return undefined
    throw error
  }
}

async function connectTo(where: string | readonly string[], options: OpenDatabaseOptions): Promise<Client> {
  const { connect } = await import('@orbitkv/client')
  return connect(where, optionsAmong(clientNames, options))
}

async function databaseOn(handle: Store | Client, close: () => Promise<void>): Promise<OpenedDatabase> {
  const isEmbedded = !('api' in handle)
  function handleIf(isWanted: boolean, wanted: string): Store | Client {
    if (isWanted) return handle
    throw openErrors.other_handle({ wanted, found: isEmbedded ? 'store' : 'client' })
  }
  const database = isEmbedded
    ? new EmbeddedDatabase(handle, realClock, close)
    : (await import('@orbitkv/client/database')).databaseOf(handle, close)
  return Object.defineProperties(database, {
    isEmbedded: { value: isEmbedded, enumerable: true },
    store: { get: () => handleIf(isEmbedded, 'store') },
    client: { get: () => handleIf(!isEmbedded, 'client') },
  }) as OpenedDatabase
}

function optionsAmong(names: readonly string[], options: object): object {
  return Object.fromEntries(Object.entries(options).filter(([name]) => names.includes(name)))
}

function badArgument(name: string, expected: string, found: string): Error {
  return storeErrors.bad_argument({ name, expected, found })
}

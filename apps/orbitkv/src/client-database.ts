/**
 * `openDatabase` for URLs, which also runs in browsers. It has a name of its own, because a program may `export *` from both
 * entry points.
 */

import { type Client, type ConnectOptions, connect } from '@orbitkv/client'
import { databaseOf } from '@orbitkv/client/database'
import type { OrbitDatabase } from '@orbitkv/store/database'

/** A database on a server or cluster. */
export interface ConnectedDatabase extends OrbitDatabase {
  /** Always false, as for a URL that `openDatabase` has opened. */
  readonly isEmbedded: false
  /** The client, for actors, tokens and raw keys. */
  readonly client: Client
}

/**
 * The form of `openDatabase` for browsers. It takes the URL of a server, or several URLs of a cluster, and loads no store.
 *
 * @example
 * import { connectDatabase } from 'orbitkv/client'
 *
 * const db = await connectDatabase('http://127.0.0.1:8080')
 * console.log(await db.keyspace<number>('visits').increment('home'))
 * await db.close()
 */
export async function connectDatabase(
  url: string | readonly string[],
  options?: ConnectOptions,
): Promise<ConnectedDatabase> {
  const client = await connect(url, options)
  return Object.assign(
    databaseOf(client, () => client.close()),
    { client, isEmbedded: false as const },
  )
}

/**
 * `openDatabase` for URLs, which also runs in browsers. A strict client has all the calls already, so this only adds the
 * default codecs. It leaves the checks of the view in `orbitkv` to the types and the server, which keeps a bundle small.
 *
 * It has a name of its own, because a program may `export *` from both entry points.
 */

import { type Client, type ConnectOptions, connect } from '@orbitkv/client'
import { refusingBuffers, structured, utf8 } from '@orbitkv/codecs'
import type { OrbitDatabase, OrbitKeyspaceOptions } from '@orbitkv/store/database'

/** A database on a server or cluster. */
export interface ConnectedDatabase extends OrbitDatabase {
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
  options?: Omit<ConnectOptions, 'strict'>,
): Promise<ConnectedDatabase> {
  const client = await connect(url, { ...options, strict: true })
  const declare = client.keyspace.bind(client)
  const keyspace = (name: string, { key = utf8, value = structured(), ...rest }: OrbitKeyspaceOptions<unknown> = {}) =>
    declare(name, { ...rest, key, value: refusingBuffers(value) })
  return Object.assign(client, { client, keyspace }) as unknown as ConnectedDatabase
}

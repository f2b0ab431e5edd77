/** The calls of a client that a database has. The client implements them itself, and the compiler checks that here. */

import type { OrbitDatabase, OrbitKeyspace, OrbitKeyspaceOptions } from '@orbitkv/store/database'
import { sealed } from '@orbitkv/store/typed-rules'
import type { RemoteClient } from './client.ts'
import type { Client } from './types.ts'

export function databaseOf(given: Client, close: () => Promise<void>): OrbitDatabase {
  const client = given as RemoteClient
  return sealed<Omit<OrbitDatabase, '~sealed'>, 'database'>({
    keyspace: <Value, Key, IndexName extends string, Input, Indexes, Partitioned extends boolean>(
      name: string,
      options?: OrbitKeyspaceOptions<Value, Key, IndexName, Input, Indexes, Partitioned>,
    ) => {
      const keyspace: OrbitKeyspace<Value, Key> = client.keyspace<Key, Value>(name, options)
      // A write takes the input of the schema, which the keyspace validates. The types of index keys only narrow the calls.
      return keyspace as never
    },
    batch: () => client.batch(),
    transact: (run, options) => client.transact(run, options),
    snapshot: (options) => client.snapshot(options),
    leases: sealed(client.leases),
    close,
    [Symbol.asyncDispose]: close,
  })
}

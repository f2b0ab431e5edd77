/**
 * The target of a Redis import, always accessed by the Redis protocol: the server at --url, or a temporary server over
 * the data directory. This keeps command semantics in one place, serve/redis.
 */

import { randomUUID } from 'node:crypto'
import { RedisConnection } from '@orbitkv/transfer'
import { queriedDatabases, RespClient } from '@orbitkv/transfer/targets'
import type { Store } from 'orbitkv'
import { valueBytesMaxOf } from '../../../directory/recorded.ts'
import { readDirectory } from '../../../directory/stores.ts'
import type { Context } from '../../context.ts'
import { credentialsOf } from '../../credentials.ts'
import { noteIgnoredDatabase, openFolder, serverOf } from '../../open-target.ts'
import { checkOutdatedStore } from '../../outdated-store.ts'
import { ownNodeUrl } from '../../own-server.ts'
import { withLocalServer } from './redis-local-server.ts'

export interface RedisTarget {
  readonly connection: RedisConnection
  /** The directory or address, for messages. */
  readonly label: string
  /** The target's maximum value size; undefined for a remote server, whose limit is unknown. */
  readonly valueBytesMax: number | undefined
  /** The database that `?db=` names in the server's URL. The connection uses database 0 all the same. */
  readonly ignoredDatabase?: number | undefined
}

/** Opens the target named on the command line, runs `use`, and always closes the target. */
export async function withRedisTarget<Result>(
  context: Context,
  use: (target: RedisTarget) => Promise<Result>,
): Promise<Result> {
  const { clock, config } = context
  const url = serverOf(context) ?? ownNodeUrl(context, 'redis')
  if (url !== undefined) {
    noteIgnoredDatabase(context, url)
    const connection = new RedisConnection(await RespClient.connect(url, clock, credentialsOf(context, url)))
    try {
      const [ignoredDatabase] = queriedDatabases(url)
      return await use({ connection, label: connection.name, valueBytesMax: undefined, ignoredDatabase })
    } finally {
      await connection.close()
    }
  }
  checkOutdatedStore(context)
  const { path, stores: locations, sharded } = await readDirectory(config)
  const stores: Store[] = []
  // A random password keeps other local users out, regardless of the configured access rules.
  const password = randomUUID()
  try {
    if (sharded === undefined) stores.push(await openFolder(context, 'create'))
    for (const id of sharded?.slots.shards ?? [])
      stores.push(
        await openFolder(
          context,
          'create',
          locations.find(({ shard }) => shard === id),
        ),
      )
    return await withLocalServer(context, stores, password, async ({ host, port }) => {
      const connection = new RedisConnection(await RespClient.connect(`redis://${host}:${port}`, clock))
      try {
        await connection.call('AUTH', password)
        return await use({ connection, label: path, valueBytesMax: valueBytesMaxOf(config) })
      } finally {
        await connection.close()
      }
    })
  } finally {
    await Promise.all(stores.map((store) => store.close()))
  }
}

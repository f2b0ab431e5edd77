/** Asks a Redis server what a comparison of its keys cannot show: whether it is up to date, and what else it holds. */

import { otherDatabases } from '../not-exported.ts'
import { infoField } from '../targets/resp.ts'
import type { RedisConnection } from './connection.ts'

export interface SourceSurvey {
  /** The source's databases that are not copied. */
  readonly otherDatabases: readonly string[]
  /** Hashes that have fields with an expiry, which is not copied. */
  readonly expiringHashes: number
  /** What the source holds besides keys, such as `2 function libraries`. */
  readonly besidesKeys: readonly string[]
  /** Its users besides the default one, if the import may list them. They are settings, and no data. */
  readonly users: number
  /** If the source is a replica, the address of its primary. A replica cannot tell how far it lags, even while its link is up. */
  readonly primary: string | undefined
}

export const emptySurvey: SourceSurvey = {
  otherDatabases: [],
  expiringHashes: 0,
  besidesKeys: [],
  users: 0,
  primary: undefined,
}

export async function surveySource(connection: RedisConnection, database: number): Promise<SourceSurvey> {
  const info = await connection.text('INFO', 'default')
  const keyspace = infoField(info, `db${database}`) ?? ''
  // Redis 7.4 has the first name, and Valkey 9 the second.
  const expiringHashes = Number(/\b(?:subexpiry|keys_with_volatile_items)=(\d+)/.exec(keyspace)?.[1] ?? 0)
  const primaryHost = infoField(info, 'master_host')
  return {
    otherDatabases: otherDatabases(info, database),
    expiringHashes,
    ...(await besidesKeys(connection, info)),
    primary: primaryHost && `${primaryHost}:${infoField(info, 'master_port')}`,
  }
}

async function besidesKeys(
  connection: RedisConnection,
  info: string,
): Promise<Pick<SourceSurvey, 'besidesKeys' | 'users'>> {
  const libraries = Number(infoField(info, 'number_of_libraries') ?? 0)
  const hasSearch = /^module:name=search,/m.test(info)
  const [users, indexes] = await connection.tryAll([['ACL', 'USERS'], ...(hasSearch ? [['FT._LIST']] : [])])
  const found: string[] = []
  if (libraries > 0) found.push(libraries === 1 ? '1 function library' : `${libraries} function libraries`)
  if (hasSearch && !(Array.isArray(indexes) && indexes.length === 0)) found.push('the search indexes')
  return { besidesKeys: found, users: Array.isArray(users) ? users.length - 1 : 0 }
}

/** Connects to the source Redis server: authenticates, selects the database and detects the server's capabilities. */

import type { Clock } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import { answerError, infoField, RespClient } from '../targets/resp.ts'
import type { SourceAddress } from './address.ts'
import { RedisConnection, ReplyError } from './connection.ts'

export interface RedisSource {
  readonly connection: RedisConnection
  /** Changes when the server restarts, which invalidates SCAN cursors. */
  readonly runId: string
  /** Whether the server reports absolute expiry times (PEXPIRETIME, Redis 7.0 and later) as well as TTLs. */
  readonly hasExpireTime: boolean
  /**
   * Whether any key in the database may have an expiry. This is always true for Redis-compatible servers whose count of
   * expiring keys may be an estimate.
   */
  hasExpiring(): Promise<boolean>
}

/**
 * Connects to the source and detects its capabilities. Errors: `cli.no_server`, `cli.source_password`,
 * `cli.source_cluster`, `cli.source_answer`, `cli.not_redis`.
 */
export async function connectSource(address: SourceAddress, clock: Clock): Promise<RedisSource> {
  const connection = await openConnection(address, clock)
  try {
    const info = await connection.text('INFO', 'default')
    const field = (name: string): string => infoField(info, name) ?? ''
    if (field('redis_mode') === 'cluster' || field('cluster_enabled') === '1')
      throw cliErrors.source_cluster({ source: address.url })
    const hasExpireTime = Number.parseInt(field('redis_version'), 10) >= 7
    const database = new RegExp(`^db${address.database}:.*\\bexpires=0\\b`, 'm')
    const counts = !/^(orbitkv|dragonfly|garnet|kvrocks)_version:/m.test(info)
    const hasExpiring = async () => !counts || !database.test(await connection.text('INFO', 'keyspace'))
    return { connection, runId: field('run_id'), hasExpireTime, hasExpiring }
  } catch (error) {
    await connection.close()
    throw sourceError(address, error)
  }
}

/** Opens an authenticated connection with the database selected. */
export async function openConnection(address: SourceAddress, clock: Clock): Promise<RedisConnection> {
  const { user, password, database } = address
  const connection = new RedisConnection(await RespClient.dial(address, clock))
  try {
    if (password !== '') await connection.call('AUTH', ...(user === '' ? [] : [user]), password)
    if (database !== 0) await connection.call('SELECT', String(database))
    await connection.call('PING')
    return connection
  } catch (error) {
    await connection.close()
    throw sourceError(address, error)
  }
}

/** Converts an error reply from the source or target to a coded error. Other errors are returned unchanged. */
export function sourceError({ url }: SourceAddress, error: unknown): unknown {
  if (!(error instanceof ReplyError)) return error
  const { connection, kind, command, message } = error
  if (connection.name !== url) return answerError(connection.name, message, error)
  if (kind === 'WRONGPASS' || kind === 'NOAUTH' || (command === 'AUTH' && kind === 'ERR'))
    return cliErrors.source_password({ source: url, answer: message }, error)
  return cliErrors.source_answer({ source: url, command, answer: message }, error)
}

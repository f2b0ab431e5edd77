/**
 * An archive in two ClickHouse tables. It supports ClickHouse 18.16 and later, so it cannot use query parameters or
 * deduplication tokens.
 *
 * If a table does not sync its inserts, a row that was read back can still be lost in a power cut. `holdMs` then tells
 * the order store to keep its own copy and check again later.
 *
 * A row may be inserted twice, by a retry or by a leader that has been replaced. ReplacingMergeTree removes the
 * duplicate in a merge, and `FINAL` hides it until then.
 */

import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import type { ClickHouseClient } from '@clickhouse/client'
import { minute, second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'
import type { Execution, Order } from '../types.ts'
import { type ArchiveBatch, type Backend, loadPackage } from './archive.ts'
import { ClickHouseTable, type Connection } from './clickhouse-table.ts'
import { executionRelation, orderRelation } from './columns.ts'

export interface ClickHouseOptions {
  readonly url: string
  readonly database?: string | undefined
  /**
   * The table of orders. Executions go to the same name plus `_executions`. Both are created if missing. Default:
   * `orders`.
   */
  readonly table?: string | undefined
  readonly username?: string | undefined
  readonly password?: string | undefined
  /** How long orders stay in the store after an insert that the table does not sync. Default: 8 minutes. */
  readonly holdMs?: number | undefined
}

const requestMsMax = 30 * second
const exceptionCharsMax = 2000
/** The default equals `old_parts_lifetime`, the time that ClickHouse itself allows for new data to reach the disk. */
const holdMsDefault = 8 * minute

const ordersOf = (batches: readonly ArchiveBatch[]): Order[] => batches.flatMap((batch) => batch.orders)
const executionsOf = (batches: readonly ArchiveBatch[]): Execution[] =>
  batches.flatMap((batch) => batch.executions ?? [])

/** Opens the archive without connecting yet. Fails with `orders.bad_config` or `orders.package_missing`. */
export async function openClickHouse(options: ClickHouseOptions, clock: Clock): Promise<Backend> {
  assertClickHouseOptions(options)
  const { url, database = 'default', table = 'orders', username = 'default', password = '' } = options
  const { createClient, ClickHouseLogLevel } = await loadPackage(
    '@clickhouse/client',
    () => import('@clickhouse/client'),
  )
  const log = { level: ClickHouseLogLevel.OFF }
  const client = createClient({ url, database, username, password, request_timeout: requestMsMax, log })
  const orders = new ClickHouseTable(connectionOf(client), table, orderRelation, clock)
  const executions = new ClickHouseTable(connectionOf(client), `${table}_executions`, executionRelation, clock)
  return {
    async store(batches, signal) {
      const rows = { orders: ordersOf(batches), executions: executionsOf(batches) }
      await orders.makeRoom(rows.orders, signal)
      await executions.makeRoom(rows.executions, signal)
      await orders.store(rows.orders, signal)
      await executions.store(rows.executions, signal)
    },
    async holdMs(signal) {
      const tables = [await orders.prepare(signal), await executions.prepare(signal)]
      return tables.every(({ isDurable }) => isDurable) ? 0 : (options.holdMs ?? holdMsDefault)
    },
    async contains(batches, signal) {
      if ((await orders.missing(ordersOf(batches), signal)).length > 0) return false
      return (await executions.missing(executionsOf(batches), signal)).length === 0
    },
    findAll: (locations, signal) => orders.find(locations, signal),
    close: () => client.close(),
  }
}

/** Throws `orders.bad_config`. */
export function assertClickHouseOptions({ url, database, table, holdMs = 0 }: ClickHouseOptions): void {
  if (!URL.canParse(url) || !/^https?:/.test(url)) {
    throw ordersErrors.bad_config({ problem: 'the ClickHouse URL must start with http:// or https://' })
  }
  if (![database, table].every((name) => name === undefined || /^[A-Za-z_]\w*$/.test(name))) {
    throw ordersErrors.bad_config({ problem: 'ClickHouse database and table names may have letters, digits and _' })
  }
  if (!Number.isSafeInteger(holdMs) || holdMs < 0) {
    throw ordersErrors.bad_config({ problem: 'holdMs must be a whole number of milliseconds' })
  }
}

/** ClickHouse sends its status before a query has ended, so a reply with status 200 can still report a failure in its body. */
function connectionOf(client: ClickHouseClient): Connection {
  async function run(statement: Parameters<ClickHouseClient['exec']>[0]): Promise<void> {
    const reply = await text((await client.exec(statement)).stream)
    if (/DB::Exception|"exception"\s*:/.test(reply)) throw failed(reply)
  }
  return {
    sql: (abort_signal) => ({
      async rows(query) {
        const result = await client.query({ query, format: 'JSONCompact', abort_signal })
        const reply = await result.json<string[]>()
        if ('exception' in reply) throw failed(String(reply.exception))
        return reply.data
      },
      run: (query) => run({ query, abort_signal }),
    }),
    insert: ({ name, columns }, rows, settings) =>
      run({
        query: `INSERT INTO ${name} (${[...columns.keys()].join(', ')}) FORMAT TabSeparated`,
        values: Readable.from(rows, { objectMode: false }),
        clickhouse_settings: settings,
      }),
  }
}

function failed(exception: string): Error {
  return ordersErrors.archive_unavailable({ reason: exception.trim().slice(0, exceptionCharsMax) })
}

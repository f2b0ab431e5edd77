/**
 * An archive in a ClickHouse table. It uses only what ClickHouse 18.16 has, so no query parameters or deduplication tokens.
 *
 * A retry inserts only the missing orders. An insert that arrives late, from a leader that has since been replaced, can
 * still repeat rows; ReplacingMergeTree removes those in a merge, and `FINAL` hides them until then.
 */

import { Readable } from 'node:stream'
import { second } from '@orbitkv/base'
import { ordersErrors } from '../errors.ts'
import type { Order } from '../types.ts'
import { type Archive, assertArchived, columns, loadPackage, orderFromColumns, orderKey } from './archive.ts'

export interface ClickHouseOptions {
  readonly url: string
  readonly database?: string | undefined
  /** Created if it is missing. Default: `orders`. */
  readonly table?: string | undefined
  readonly username?: string | undefined
  readonly password?: string | undefined
}

const requestMsMax = 30 * second
const sqlTypes = { text: 'String', integer: 'UInt64', decimal: 'Decimal(38, 18)' }
const escapes: Readonly<Record<string, string>> = { '\t': '\\t', '\n': '\\n', '\r': '\\r' }

/** Valid in a string literal and in the TabSeparated format. */
const escaped = (text: string): string => text.replace(/[\\'\t\n\r]/g, (char) => escapes[char] ?? `\\${char}`)

/** Does not connect yet. Fails with `orders.bad_config` or `orders.package_missing`. */
export async function clickHouseArchive(options: ClickHouseOptions): Promise<Archive> {
  const { url, database = 'default', table = 'orders', username = 'default', password = '' } = options
  if (!URL.canParse(url) || !/^https?:/.test(url)) {
    throw ordersErrors.bad_config({ problem: 'the ClickHouse URL must start with http:// or https://' })
  }
  if (![database, table].every((name) => /^[A-Za-z_]\w*$/.test(name))) {
    throw ordersErrors.bad_config({ problem: 'ClickHouse database and table names may have letters, digits and _' })
  }
  const { createClient, ClickHouseLogLevel } = await loadPackage(
    '@clickhouse/client',
    () => import('@clickhouse/client'),
  )
  const log = { level: ClickHouseLogLevel.OFF }
  const client = createClient({ url, database, username, password, request_timeout: requestMsMax, log })

  async function select(wanted: readonly [string, readonly number[]][], abort_signal: AbortSignal): Promise<Order[]> {
    // As text, since JSON numbers would be parsed into floats.
    const selected = columns.map(({ name }, index) => `toString(${name}) AS c${index}`)
    const matches = wanted.map(([instrument, ids]) => `(instrument = '${escaped(instrument)}' AND id IN (${ids}))`)
    const query = `SELECT ${selected} FROM ${table} WHERE ${matches.join(' OR ')}`
    const result = await client.query({ query, format: 'JSONEachRow', abort_signal })
    const rows = await result.json<Record<string, string>>()
    return rows.map((row) => orderFromColumns((index) => row[`c${index}`]))
  }

  async function insert(orders: readonly Order[], abort_signal: AbortSignal): Promise<void> {
    const lines = orders.map((order) => `${columns.map(({ field }) => escaped(String(order[field]))).join('\t')}\n`)
    const values = Readable.from([Buffer.from(lines.join(''))], { objectMode: false })
    const names = columns.map(({ name }) => name) as [string, ...string[]]
    await client.insert({ table, columns: names, values, format: 'TabSeparated', abort_signal })
  }

  const definition = columns.map(({ name, type }) => `${name} ${sqlTypes[type]}`).join(', ')
  const create = `CREATE TABLE IF NOT EXISTS ${table} (${definition}) ENGINE = ReplacingMergeTree ORDER BY (instrument, id)`
  let hasTable = false
  return {
    async store(batches, signal) {
      if (!hasTable) await client.command({ query: create, abort_signal: signal })
      // Checked again after a failure, in case the table is what went missing.
      hasTable = false
      const orders = batches.flatMap((batch) => batch.orders)
      const wanted = batches.map((batch): [string, number[]] => [batch.instrument, batch.orders.map(({ id }) => id)])
      const present = new Set((await select(wanted, signal)).map(orderKey))
      const missing = orders.filter((order) => !present.has(orderKey(order)))
      if (missing.length > 0) await insert(missing, signal)
      assertArchived(orders, await select(wanted, signal))
      hasTable = true
    },
    find: async ({ instrument, id }, signal) => (await select([[instrument, [id]]], signal))[0],
    close: () => client.close(),
  }
}

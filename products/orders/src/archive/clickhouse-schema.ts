/**
 * Creates or migrates an archive table in ClickHouse, if the database user has the rights, and determines how durable
 * its inserts are. It reads only system tables that need no grant. Spec: docs/formats/orders-archive-v3.md
 */

import { messageOf } from '@orbitkv/base'
import { ordersErrors } from '../errors.ts'

export interface Sql {
  rows(query: string): Promise<string[][]>
  run(statement: string): Promise<unknown>
}

export interface Schema {
  readonly name: string
  /** The type of each column, by name. The first two columns are the key. */
  readonly columns: ReadonlyMap<string, string>
}

export interface Guarantees {
  /** Identifies the server that holds the table. Undefined if the table is replicated, shared or distributed. */
  readonly server: string | undefined
  readonly isReplicated: boolean
  /**
   * Whether an acknowledged insert survives a power cut and, in a replicated table, the loss of a minority of the
   * replicas.
   */
  readonly isDurable: boolean
  readonly insertSettings: Readonly<Record<string, string>>
}

/**
 * The overflow column, which is only read. Earlier rows with an amount of over 20 digits have 0 in that amount's column,
 * and all their amounts in this one, separated by spaces.
 */
export const wideColumn = 'wide_amounts'
/**
 * Decides which row of an order survives a merge, whichever insert arrives last. The time comes before the version, because an order
 * that finishes again after a restore can have a lower version than in the history that was lost.
 */
const rankColumn = 'row_version'
const rankDefinition = `${rankColumn} UInt64 MATERIALIZED updated_at_ms * 1048576 + least(version, 1048575)`
/** Holds every amount, since none has more than 39 digits before the point or 18 after it. */
const wideDecimal = 'Decimal(76, 18)'

/**
 * The table settings that turn on fsync, which is off by default. Merges and fetches from other replicas replace synced
 * parts, so their output must be synced too.
 */
const syncSettings = [
  'fsync_after_insert',
  'fsync_part_directory',
  'min_rows_to_fsync_after_merge',
  'min_compressed_bytes_to_fsync_after_fetch',
]
const syncClause = syncSettings.map((name) => `${name} = 1`).join(', ')
/**
 * How many times to ask which server is answering. This is enough to detect a load balancer that picks between two
 * servers at random.
 */
const serverProbes = 8
const quorumWaitMsMax = 20_000

const unavailable = (reason: string, cause?: unknown): Error => ordersErrors.archive_unavailable({ reason }, cause)

export async function serverOf(sql: Sql): Promise<string> {
  return String(await sql.rows('SELECT hostName(), metadata_path FROM system.databases WHERE name = currentDatabase()'))
}

/** The type of each column that the table has, by name. */
export async function columnsOf(sql: Sql, table: string): Promise<Map<string, string>> {
  const query = `SELECT name, type FROM system.columns WHERE database = currentDatabase() AND table = '${table}'`
  return new Map((await sql.rows(query)) as [string, string][])
}

/**
 * Creates or migrates the table, and returns what its inserts guarantee. Fails with `orders.archive_unavailable`. If a
 * statement is refused, the error quotes it for an administrator to run.
 */
export async function prepareTable(sql: Sql, schema: Schema): Promise<Guarantees> {
  const table = schema.name
  const servers = new Set<string>()
  for (let probe = 0; probe < serverProbes; probe++) servers.add(await serverOf(sql))
  let engine = await engineOf(sql, table)
  const isShared = /^(Replicated|Shared|Distributed)/.test(engine)
  if (servers.size > 1 && !isShared) {
    throw unavailable(`several ClickHouse servers answer at its URL; create ${table} as a replicated table on all`)
  }
  if (engine === '') await create(sql, schema)
  else await extend(sql, schema, engine)
  engine = await engineOf(sql, table)
  const isReplicated = engine.startsWith('Replicated')
  const { insertSettings, hasQuorum } = await insertSettingsFor(sql, isReplicated)
  // ClickHouse Cloud's engines keep their parts in object storage.
  const isDurable = engine.startsWith('Shared') || (isSynced(engine) && (!isReplicated || hasQuorum))
  return { server: isShared ? undefined : [...servers][0], isReplicated, isDurable, insertSettings }
}

/** The table's engine with its settings, or an empty string if the table does not exist. */
async function engineOf(sql: Sql, table: string): Promise<string> {
  const query = `SELECT engine_full FROM system.tables WHERE database = currentDatabase() AND name = '${table}'`
  return String(await sql.rows(query))
}

function isSynced(engine: string): boolean {
  return syncSettings.every((name) => new RegExp(`\\b${name} = '?(1|true)\\b`).test(engine))
}

async function create(sql: Sql, { name: table, columns }: Schema): Promise<void> {
  const definitions = [...columns].map((column) => column.join(' '))
  const isRanked = columns.has('version')
  if (isRanked) definitions.push(rankDefinition)
  const engine = isRanked ? `ReplacingMergeTree(${rankColumn})` : 'ReplacingMergeTree'
  const key = [...columns.keys()].slice(0, 2).join(', ')
  const plain = `CREATE TABLE IF NOT EXISTS ${table} (${definitions.join(', ')}) ENGINE = ${engine} ORDER BY (${key})`
  const synced = `${plain} SETTINGS ${syncClause}`
  const statement = (await isAtLeast(sql, 21, 1)) ? synced : plain
  try {
    // A hosted service may not allow the settings.
    await sql.run(statement).catch(() => sql.run(plain))
  } catch (error) {
    throw needsStatement(`the table ${table} is missing, or the user may not read it`, statement, error)
  }
}

/** Migrates a table from format version 1. */
async function extend(sql: Sql, { name: table, columns }: Schema, engine: string): Promise<void> {
  const present = await columnsOf(sql, table)
  const additions = [...columns].flatMap(([name, type]) => (present.has(name) ? [] : `ADD COLUMN ${name} ${type}`))
  if (additions.length > 0) {
    const statement = `ALTER TABLE ${table} ${additions.join(', ')}`
    await sql.run(statement).catch((error: unknown) => {
      throw needsStatement(`the table ${table} lacks columns`, statement, error)
    })
  }
  // If this is refused, the table counts as not durable, and the store keeps its copies for longer.
  if (!isSynced(engine)) await sql.run(`ALTER TABLE ${table} MODIFY SETTING ${syncClause}`).catch(() => {})
}

/**
 * Gives a table's amounts a type that holds every amount, and fills in those that earlier rows have only in the overflow
 * column. Returns undefined if it succeeds, and otherwise what the operator can do.
 *
 * Each step is skipped only if its own result is there: changing the type of a large table outlasts its request.
 */
export async function widenAmounts(sql: Sql, table: string, amounts: readonly string[]): Promise<string | undefined> {
  if (!(await isAtLeast(sql, 21, 8))) return 'upgrade ClickHouse to 21.8 or later, or archive to Parquet'
  const wideAmount = (index: number): string => `splitByChar(' ', ${wideColumn})[${index + 1}]`
  const exact = (index: number): string => `toDecimal256(${wideAmount(index)}, 18)`
  const statements = [
    `ALTER TABLE ${table} ${amounts.map((name) => `MODIFY COLUMN ${name} ${wideDecimal}`).join(', ')}`,
    `ALTER TABLE ${table} UPDATE ${amounts.map((name, index) => `${name} = ${exact(index)}`).join(', ')} WHERE ${wideColumn} != ''`,
  ]
  const types = await columnsOf(sql, table)
  if (amounts.every((name) => types.get(name) === wideDecimal)) {
    statements.shift()
    const zeroed = amounts.map((name, index) => `(${name} = 0 AND ${wideAmount(index)} != '0')`).join(' OR ')
    const stale = await sql.rows(`SELECT 1 FROM ${table} WHERE ${wideColumn} != '' AND (${zeroed}) LIMIT 1`)
    if (stale.length === 0) return undefined
  }
  try {
    for (const statement of statements) await sql.run(statement)
    return undefined
  } catch (error) {
    return `widening it failed (${messageOf(error).trim()}); have an administrator run: ${statements.join('; ')}`
  }
}

function needsStatement(problem: string, statement: string, cause: unknown): Error {
  return unavailable(`${problem} (${messageOf(cause).trim()}); have an administrator run: ${statement}`, cause)
}

/**
 * Chooses the settings for synchronous inserts and, in a replicated table, quorum inserts. A setting is overridden only
 * if the user's profile has an unsuitable value, since a profile may forbid changes.
 */
async function insertSettingsFor(
  sql: Sql,
  isReplicated: boolean,
): Promise<Pick<Guarantees, 'insertSettings'> & { hasQuorum: boolean }> {
  const query = "SELECT name, value FROM system.settings WHERE name IN ('async_insert', 'insert_quorum')"
  const profile: Record<string, string> = Object.fromEntries(await sql.rows(query))
  const insertSettings: Record<string, string> = {}
  // Asynchronous inserts are the default since 26.2, and a profile may have them acknowledged before they are written.
  if (profile.async_insert === '1') insertSettings.async_insert = '0'
  if (profile.insert_quorum === 'auto' || Number(profile.insert_quorum) > 1) return { insertSettings, hasQuorum: true }
  const hasQuorum = isReplicated && (await isAtLeast(sql, 22, 9))
  if (hasQuorum) Object.assign(insertSettings, { insert_quorum: 'auto', insert_quorum_timeout: `${quorumWaitMsMax}` })
  return { insertSettings, hasQuorum }
}

async function isAtLeast(sql: Sql, majorMin: number, minorMin: number): Promise<boolean> {
  const [major = 0, minor = 0] = String(await sql.rows('SELECT version()'))
    .split('.')
    .map(Number)
  return major > majorMin || (major === majorMin && minor >= minorMin)
}

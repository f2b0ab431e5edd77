/**
 * Reads and writes the ClickHouse table of orders or of executions. A row counts as stored only once it has been read
 * back.
 */

import { KiB } from '@orbitkv/base'
import { type Clock, pause } from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'
import { groupBy } from './archive.ts'
import {
  columnsOf,
  type Guarantees,
  prepareTable,
  type Schema,
  type Sql,
  serverOf,
  wideColumn,
  widenAmounts,
} from './clickhouse-schema.ts'
import { missingFrom, type Relation, type RowKey, rowOf, textOfKey } from './columns.ts'
import { InsertQueue } from './insert-queue.ts'

export interface Connection {
  sql(signal: AbortSignal): Sql
  /** `rows` are in the TabSeparated format. */
  insert(schema: Schema, rows: readonly Uint8Array[], settings: Guarantees['insertSettings']): Promise<unknown>
}

const sqlTypes = { text: 'String', optional: 'String', integer: 'UInt64', decimal: 'Decimal(38, 18)' }
/** An amount with more digits before the point than `Decimal(38, 18)` has. */
const tooWide = /^-?\d{21}/
/** These keep a query below ClickHouse's limits of 256 KiB and of 50,000 elements in its syntax tree. */
const conditionBytesMax = 200 * KiB
const queryKeysMax = 10_000
/** From this number of keys, an instrument gets queries of its own. A set of ids is cheaper to parse than one of pairs. */
const ownQueryKeysMin = 1000
/** The delays between attempts to read missing rows. A load balancer may have chosen a replica that is behind. */
const rereadDelaysMs = [20, 100, 400, 1500]
const escapes: Readonly<Record<string, string>> = { '\t': '\\t', '\n': '\\n', '\r': '\\r' }
const special = /[\\'\t\n\r]/g

/** Escapes text for a string literal or the TabSeparated format. */
const escaped = (text: string): string => text.replace(special, (char) => escapes[char] ?? `\\${char}`)

export class ClickHouseTable<Row extends object> {
  readonly #connection: Connection
  readonly #relation: Relation<Row>
  readonly #schema: Schema
  readonly #decimalIndexes: readonly number[]
  readonly #clock: Clock
  readonly #inserts: InsertQueue
  /** Undefined before the first use, and reset after a failure in case the table has changed. */
  #guarantees: Guarantees | undefined
  /** The value of `#guarantees` when the table was last found wide, so that a table that has changed is checked again. */
  #widened: Guarantees | undefined
  #insertSettings: Guarantees['insertSettings'] = {}

  constructor(connection: Connection, name: string, relation: Relation<Row>, clock: Clock) {
    const columns = new Map(relation.columns.map(({ name, type }) => [name, sqlTypes[type]]))
    this.#connection = connection
    this.#relation = relation
    this.#schema = { name, columns: columns.set(wideColumn, 'String') }
    this.#decimalIndexes = relation.columns.flatMap(({ type }, index) => (type === 'decimal' ? index : []))
    this.#clock = clock
    this.#inserts = new InsertQueue(clock, (parts) => connection.insert(this.#schema, parts, this.#insertSettings))
  }

  async prepare(signal: AbortSignal): Promise<Guarantees> {
    const sql = this.#connection.sql(signal)
    const known = this.#guarantees
    if (known !== undefined && (known.server === undefined || known.server === (await serverOf(sql)))) return known
    this.#guarantees = await prepareTable(sql, this.#schema)
    this.#insertSettings = this.#guarantees.insertSettings
    return this.#guarantees
  }

  /**
   * Widens the table if one of the rows has an amount that it cannot hold. If that is impossible, it fails with
   * `orders.archive_too_narrow`, which names the instruments of all such rows.
   */
  async makeRoom(rows: readonly Row[], signal: AbortSignal): Promise<void> {
    const { name: table } = this.#schema
    const amounts = this.#relation.columns.filter(({ type }) => type === 'decimal')
    const wideAmountOf = (row: Row) => amounts.find(({ field }) => tooWide.test(row[field] as string))
    const wide = rows.filter(wideAmountOf)
    if (wide.length === 0) return
    const prepared = await this.prepare(signal)
    if (prepared === this.#widened) return
    const names = amounts.map(({ name }) => name)
    const remedy = await widenAmounts(this.#connection.sql(signal), table, names)
    if (remedy === undefined) {
      this.#widened = prepared
      return
    }
    const instruments = [...new Set(wide.map((row) => this.#relation.keyOf(row).instrument))].join(', ')
    const { name, field } = wideAmountOf(wide[0]!)!
    throw ordersErrors.archive_too_narrow({
      instruments,
      column: `${table}.${name}`,
      value: String(wide[0]![field]),
      remedy,
    })
  }

  async store(rows: readonly Row[], signal: AbortSignal): Promise<void> {
    if (rows.length === 0) return
    const relation = this.#relation
    try {
      const { isReplicated } = await this.prepare(signal)
      const missing = await this.missing(rows, signal)
      // In a replicated table, insert even the rows that were found: a row on one replica does not prove that its
      // insert reached a quorum.
      const added = isReplicated ? rows : missing
      if (added.length === 0) return
      await this.#inserts.add(Buffer.from(added.map((row) => this.#lineOf(row)).join('')))
      const lost = missingFrom(relation, await this.find(added.map(relation.keyOf), signal), added)
      if (lost.length === 0) return
      const reason = `ClickHouse does not return ${lost.length} rows that it has accepted for ${this.#schema.name}`
      throw ordersErrors.archive_unavailable({ reason })
    } catch (error) {
      this.#guarantees = undefined
      throw error
    }
  }

  /** Returns the rows that the table lacks. Fails with `orders.archive_mismatch` if a stored row differs. */
  async missing(rows: readonly Row[], signal: AbortSignal): Promise<Row[]> {
    return missingFrom(this.#relation, await this.#select(rows.map(this.#relation.keyOf), signal), rows)
  }

  /** Reads rows that are expected to exist, and retries while some are missing. */
  async find(keys: readonly RowKey[], signal: AbortSignal): Promise<Row[]> {
    let found = await this.#select(keys, signal)
    for (const delayMs of rereadDelaysMs) {
      const present = new Set(found.map((row) => textOfKey(this.#relation.keyOf(row))))
      const absent = keys.filter((key) => !present.has(textOfKey(key)))
      if (absent.length === 0) break
      await pause(this.#clock, delayMs, signal)
      found = found.concat(await this.#select(absent, signal))
    }
    return found
  }

  async #select(keys: readonly RowKey[], signal: AbortSignal): Promise<Row[]> {
    if (keys.length === 0) return []
    const sql = this.#connection.sql(signal)
    const { name, columns } = this.#schema
    // A table of format version 1 lacks the newer columns until the next insert migrates it.
    const present = this.#guarantees === undefined ? await columnsOf(sql, name) : columns
    // Columns are selected as text, since JSON numbers would be parsed into floats.
    const selected = [...columns.keys()].map(
      (one, index) => `${present.has(one) ? `toString(${one})` : "''"} AS c${index}`,
    )
    const rows: Row[] = []
    for (const condition of conditionsFor(keys, this.#relation.columns[1]!.name)) {
      for (const values of await sql.rows(`SELECT ${selected} FROM ${name} WHERE ${condition}`))
        rows.push(this.#rowOf(values))
    }
    return rows
  }

  #lineOf(row: Row): string {
    let line = ''
    for (const { field, type } of this.#relation.columns) {
      const text = String(row[field] ?? '')
      line += `${type === 'integer' ? text : escaped(text)}\t`
    }
    return `${line}\n`
  }

  #rowOf(values: string[]): Row {
    const wide = values.at(-1) === '' ? undefined : values.at(-1)!.split(' ')
    for (const [position, index] of this.#decimalIndexes.entries()) {
      // Some ClickHouse versions pad decimals with trailing zeros.
      values[index] = wide?.[position] ?? values[index]!.replace(/(\.\d*[1-9])0+$|\.0+$/, '$1')
    }
    return rowOf(this.#relation, values)
  }
}

/**
 * Yields WHERE conditions that together select these keys, each short enough for one query. Each is a test for
 * membership of a set, because ClickHouse evaluates every branch of an OR for every row that it reads.
 */
function* conditionsFor(keys: readonly RowKey[], idColumn: string): Generator<string> {
  const pairs: string[] = []
  for (const [instrument, group] of groupBy(keys, (key) => key.instrument)) {
    const name = `'${escaped(instrument)}'`
    const ids = group.map(({ id }) => id).sort((a, b) => a - b)
    if (ids.length < ownQueryKeysMin) pairs.push(...ids.map((id) => `(${name},${id})`))
    else for (const set of setsOf(ids.map(String))) yield `instrument = ${name} AND ${idColumn} IN (${set})`
  }
  for (const set of setsOf(pairs)) yield `(instrument, ${idColumn}) IN (${set})`
}

/** Divides the elements into lists that each fit in a query. */
function* setsOf(elements: readonly string[]): Generator<string[]> {
  for (let start = 0, end = 0; start < elements.length; start = end) {
    for (let bytes = 0; end < elements.length && end - start < queryKeysMax && bytes < conditionBytesMax; end++)
      bytes += elements[end]!.length + 1
    yield elements.slice(start, end)
  }
}

/**
 * The columns of the archive's two tables, orders and executions. ClickHouse and Parquet use the same definitions.
 * Spec: docs/formats/orders-archive-v3.md
 */

import { ordersErrors } from '../errors.ts'
import type { Execution, Order } from '../types.ts'

export interface Column<Row> {
  readonly name: string
  readonly field: keyof Row & string
  /** An absent `optional` text is stored as an empty string. Format version 1 has no optional columns. */
  readonly type: 'text' | 'optional' | 'integer' | 'decimal'
}

export interface Relation<Row> {
  readonly name: 'orders' | 'executions'
  /** The first two columns, an instrument and a number, are the key. */
  readonly columns: readonly Column<Row>[]
  keyOf(row: Row): RowKey
  /** Whether `row` comes from a history that was abandoned, so that `own` replaces it. Both have the same key. */
  isAbandoned(row: Row, own: Row): boolean
  /** Whether `row` is `own` after a late fill. Both have the same key. */
  isFilledLater(row: Row, own: Row): boolean
  /** Fields that have the same value in every archived row, and so are not stored. */
  readonly constants: Partial<Row>
}

export interface RowKey {
  readonly instrument: string
  readonly id: number
}

const isSameOrder = (a: Order, b: Order): boolean =>
  a.createdAt === b.createdAt && a.user === b.user && a.clientOrderId === b.clientOrderId

export const orderRelation: Relation<Order> = {
  name: 'orders',
  columns: [
    { name: 'instrument', field: 'instrument', type: 'text' },
    { name: 'id', field: 'id', type: 'integer' },
    { name: 'client_order_id', field: 'clientOrderId', type: 'text' },
    { name: 'user', field: 'user', type: 'text' },
    { name: 'side', field: 'side', type: 'text' },
    { name: 'state', field: 'state', type: 'text' },
    { name: 'price', field: 'price', type: 'decimal' },
    { name: 'quantity', field: 'quantity', type: 'decimal' },
    { name: 'filled', field: 'filled', type: 'decimal' },
    { name: 'version', field: 'version', type: 'integer' },
    { name: 'created_at_ms', field: 'createdAt', type: 'integer' },
    { name: 'updated_at_ms', field: 'updatedAt', type: 'integer' },
    { name: 'expires_at_ms', field: 'expiresAt', type: 'integer' },
    { name: 'data', field: 'data', type: 'optional' },
  ],
  keyOf: (order) => order,
  // An order that was open at a restore point finishes again, and later than in the history that was lost.
  isAbandoned: (row, own) => row.updatedAt < own.updatedAt && isSameOrder(row, own),
  isFilledLater: (row, own) =>
    row.version > own.version &&
    row.updatedAt >= own.updatedAt &&
    row.filled !== own.filled &&
    own.state !== 'filled' &&
    isSameOrder(row, own),
  constants: { remaining: '0' },
}

export const executionRelation: Relation<Execution> = {
  name: 'executions',
  columns: [
    { name: 'instrument', field: 'instrument', type: 'text' },
    { name: 'sequence', field: 'sequence', type: 'integer' },
    { name: 'order_id', field: 'orderId', type: 'integer' },
    { name: 'user', field: 'user', type: 'text' },
    { name: 'side', field: 'side', type: 'text' },
    { name: 'price', field: 'price', type: 'decimal' },
    { name: 'quantity', field: 'quantity', type: 'decimal' },
    { name: 'executed_at_ms', field: 'executedAt', type: 'integer' },
    { name: 'trade_id', field: 'tradeId', type: 'optional' },
  ],
  keyOf: ({ instrument, sequence }) => ({ instrument, id: sequence }),
  isAbandoned: () => false,
  isFilledLater: () => false,
  constants: {},
}

/** Stands for a `side` or `state` that a shifted Parquet file has lost. */
export const lostValue = ''

export const isIncomplete = (row: { side: string; state?: string }): boolean =>
  row.side === lostValue || row.state === lostValue

/** Whether a row that was read has the values of `whole`, apart from those that it has lost. */
export const agreesWith = <Row>({ columns }: Relation<Row>, row: Row, whole: Row): boolean =>
  columns.every(({ field }) => row[field] === whole[field] || row[field] === lostValue)

export const textOfKey = ({ instrument, id }: RowKey): string => `${instrument} ${id}`

/** Builds a row object from its values, which are in column order. */
export function rowOf<Row>({ columns, constants }: Relation<Row>, values: readonly unknown[]): Row {
  const row: Record<string, unknown> = { ...constants }
  for (let index = 0; index < columns.length; index++) {
    const { field, type } = columns[index]!
    const value = values[index]
    if (type === 'integer') row[field] = Number(value)
    else if (value || type !== 'optional') row[field] = value
  }
  return row as Row
}

/**
 * Returns the expected rows that were not found. Throws `orders.archive_mismatch` if a row was found with an expected
 * key but different contents, unless it comes from an abandoned history or only a late fill lies between the two.
 */
export function missingFrom<Row extends object>(
  relation: Relation<Row>,
  found: readonly Row[],
  expected: readonly Row[],
): Row[] {
  if (found.length === 0) return [...expected]
  const missing = new Map(expected.map((row) => [textOfKey(relation.keyOf(row)), row]))
  const byKey = new Map(missing)
  for (const row of found) {
    const key = relation.keyOf(row)
    const own = byKey.get(textOfKey(key))
    if (own === undefined || relation.isAbandoned(row, own) || relation.isFilledLater(own, row)) continue
    const differs = relation.columns.some(({ field }) => own[field] !== row[field])
    if (differs && !relation.isFilledLater(row, own)) throw mismatch(key)
    missing.delete(textOfKey(key))
  }
  return [...missing.values()]
}

export const mismatch = ({ instrument, id }: RowKey): Error => ordersErrors.archive_mismatch({ instrument, id })

/** Where finished orders go. An archive belongs to one store or cluster. */

import { isDeepStrictEqual } from 'node:util'
import { ordersErrors } from '../errors.ts'
import type { Order } from '../types.ts'

/** Finished orders of one instrument. A batch that is sent again has the same id and the same orders. */
export interface ArchiveBatch {
  readonly instrument: string
  /** The sequence number at which it ends. */
  readonly id: number
  readonly orders: readonly Order[]
}

export interface Archive {
  /** Adds the orders that are missing, and resolves only after reading all of them back unchanged. */
  store(batches: readonly ArchiveBatch[], signal: AbortSignal): Promise<void>
  find(location: { instrument: string; batch: number; id: number }, signal: AbortSignal): Promise<Order | undefined>
  close(): void | Promise<void>
}

export const orderKey = ({ instrument, id }: Order): string => `${instrument} ${id}`

/** Throws `orders.archive_mismatch`. */
export function assertArchived(expected: readonly Order[], found: readonly Order[]): void {
  const byKey = new Map(found.map((order) => [orderKey(order), order]))
  const wrong = expected.find((order) => !isDeepStrictEqual(order, byKey.get(orderKey(order))))
  if (wrong !== undefined) throw ordersErrors.archive_mismatch({ instrument: wrong.instrument, id: wrong.id })
}

/** The columns of both archives. */
export const columns: readonly { name: string; field: keyof Order; type: 'text' | 'integer' | 'decimal' }[] = [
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
]

/** `valueAt` gives a column's value by its index. */
export function orderFromColumns(valueAt: (index: number) => unknown): Order {
  const order: Record<string, unknown> = { remaining: '0' }
  for (const [index, { field, type }] of columns.entries()) {
    const value = valueAt(index)
    // Some ClickHouse versions pad decimals with zeros.
    if (type === 'decimal') order[field] = String(value).replace(/(\.\d*[1-9])0+$|\.0+$/, '$1')
    else order[field] = type === 'integer' ? Number(value) : value
  }
  return order as unknown as Order
}

export async function loadPackage<Module>(name: string, load: () => Promise<Module>): Promise<Module> {
  try {
    return await load()
  } catch (error) {
    throw (error as { code?: string }).code === 'ERR_MODULE_NOT_FOUND'
      ? ordersErrors.package_missing({ name }, error)
      : error
  }
}

/** Random rows for the tests of the archives' encoders. */

import type { Random } from '@orbitkv/base'
import type { Execution, Order } from 'orbitkv/orders'

const pieces = ['a', 'Zq', '\t', '\n', '\r', '\\', '\\N', "'", '"', ' ', 'é', '😀', '\uFEFF', 'x'.repeat(20)]

const randomText = (random: Random): string =>
  Array.from({ length: 1 + random.below(4) }, () => random.pick(pieces)).join('')

/** A decimal in its shortest form, with up to 20 digits before the point and 18 after it. */
function randomAmount(random: Random): string {
  const digits = (max: number) => Array.from({ length: 1 + random.below(max) }, () => random.below(10)).join('')
  return `${BigInt(digits(20))}.${digits(18)}`.replace(/\.?0*$/, '')
}

export function randomRows(
  random: Random,
  instrument: string,
  count: number,
): { orders: Order[]; executions: Execution[] } {
  const shared = () => ({
    ...{ instrument, user: randomText(random), side: random.pick(['buy', 'sell'] as const) },
    ...{
      price: `${random.pick(['', '-'])}${randomAmount(random)}`.replace(/^-0$/, '0'),
      quantity: randomAmount(random),
    },
  })
  const time = () => random.pick([0, 2 ** 31, 2 ** 32, 2 ** 47]) + random.below(1000)
  const ids = Array.from({ length: count }, (_, index) => 2 ** 32 - 5 + index)
  return {
    orders: ids.map((id) => ({
      ...{ ...shared(), id, clientOrderId: randomText(random), filled: randomAmount(random), remaining: '0' },
      ...{ state: random.pick(['filled', 'cancelled', 'expired'] as const), version: 1 + random.below(300) },
      ...{
        createdAt: time(),
        updatedAt: time(),
        expiresAt: time(),
        ...(random.below(2) > 0 && { data: randomText(random) }),
      },
    })),
    executions: ids.map((sequence) => ({
      ...{ ...shared(), sequence, orderId: time(), executedAt: time() },
      ...(random.below(2) > 0 && { tradeId: randomText(random) }),
    })),
  }
}

/** A row's values as text, in the column order of docs/formats/orders-archive-v3.md. */
export function valuesOf(row: Order | Execution): string[] {
  const { instrument, user, side, price, quantity } = row
  if ('sequence' in row)
    return [instrument, row.sequence, row.orderId, user, side, price, quantity, row.executedAt, row.tradeId ?? ''].map(
      String,
    )
  const times = [row.createdAt, row.updatedAt, row.expiresAt]
  return [
    instrument,
    row.id,
    row.clientOrderId,
    user,
    side,
    row.state,
    price,
    quantity,
    row.filled,
    row.version,
    ...times,
    row.data ?? '',
  ].map(String)
}

/** Orders that finish at once, and so move to a Parquet archive. A read archives the rest, and reads the history. */

import { Orders, ordersService, parquetArchive } from '@orbitkv/orders'
import { Bucket } from '../bucket.ts'
import { type CreateWorkload, tags, wholly } from './workload.ts'

const user = 'ann'
const instruments = { '*': { tick: '1', lot: '1' } }

export const orders: CreateWorkload = async ({ random, clock }) => {
  const archive = await parquetArchive(new Bucket(random).connect(clock))
  return {
    name: 'order',
    place: { tags: 1 },
    services: [ordersService({ instruments, archive, archiveIntervalMs: 4000 })],
    async write({ router }, clientOrderId, [instrument]) {
      const order = { instrument, user, clientOrderId }
      const place = { type: 'place', ...order, side: 'buy', price: '1', quantity: '1' } as const
      const [result] = await new Orders(router).execute([place, { type: 'cancel', ...order }], { atomic: true })
      if (result.error !== undefined) throw new Error(result.error.message)
      return {
        positions: [`order id ${result.id} of ${instrument}`, `order event ${result.sequence} of ${instrument}`],
        resume: (later) => new Orders(later.router).history({ instrument, after: result.sequence }),
      }
    },
    async read({ router }) {
      const client = new Orders(router)
      await client.archiveNow()
      const pages = await Promise.all(tags.map((instrument) => client.orderHistory({ instrument, user, limit: 1000 })))
      return wholly(pages.flatMap((page) => page.orders.map(({ clientOrderId }) => clientOrderId)))
    },
  }
}

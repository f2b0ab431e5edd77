/**
 * Orders that are filled at once, and so move to a Parquet archive. A read archives the rest, and reads the history. It
 * also reads all events, as a consumer that lags would, and the archived executions, as an analyst would.
 */

import { hasCode, messageOf } from '@orbitkv/base'
import { Orders, ordersService, parquetArchive } from '@orbitkv/orders'
import { parquetReadObjects } from 'hyparquet'
import { Bucket } from '../bucket.ts'
import { Violation } from '../model.ts'
import { type CreateWorkload, tags, wholly } from './workload.ts'

const user = 'ann'
const instruments = { '*': { tick: '1', lot: '1' } }

export const orders: CreateWorkload = async ({ random, clock }) => {
  const bucket = new Bucket(random)
  const archive = await parquetArchive(bucket.connect(clock))
  return {
    name: 'order',
    place: { tags: 1 },
    services: [ordersService({ instruments, archive, archiveIntervalMs: 4000 })],
    async write({ router }, clientOrderId, [instrument]) {
      const order = { instrument, user, clientOrderId }
      const place = { type: 'place', ...order, side: 'buy', price: '1', quantity: '1' } as const
      const [result] = await new Orders(router).execute(
        [place, { type: 'fill', ...order, quantity: '1', version: 1 }],
        {
          atomic: true,
        },
      )
      if (result.error !== undefined) throw new Error(result.error.message)
      return {
        positions: [`order id ${result.id} of ${instrument}`, `order event ${result.sequence} of ${instrument}`],
        resume: (later) => new Orders(later.router).history({ instrument, after: result.sequence }),
      }
    },
    async read({ router }) {
      const client = new Orders(router)
      await client.archiveNow()
      await assertArchivedOnce(bucket)
      for (const instrument of tags) await assertEventsKept(client, instrument)
      const pages = await Promise.all(tags.map((instrument) => client.orderHistory({ instrument, user, limit: 1000 })))
      return wholly(pages.flatMap((page) => page.orders.map(({ clientOrderId }) => clientOrderId)))
    },
  }
}

async function assertEventsKept(client: Orders, instrument: string): Promise<void> {
  await client.history({ instrument, after: 0 }).catch((error: unknown) => {
    throw hasCode(error, 'orders.events_trimmed') ? new Violation('needless loss', messageOf(error)) : error
  })
}

const sequencesByFile = new WeakMap<Uint8Array, unknown[]>()

async function assertArchivedOnce({ objects }: Bucket): Promise<void> {
  const seen = new Set<string>()
  for (const [key, bytes] of [...objects].filter(([name]) => name.startsWith('executions/'))) {
    if (!sequencesByFile.has(bytes)) {
      const rows = await parquetReadObjects({ file: bytes.slice().buffer, columns: ['sequence'] })
      sequencesByFile.set(
        bytes,
        rows.map(({ sequence }) => sequence),
      )
    }
    for (const sequence of sequencesByFile.get(bytes)!) {
      const name = `execution ${sequence} of ${key.split('/')[1]}`
      if (seen.has(name)) throw new Violation('repeated effect', `${name} is archived twice`)
      seen.add(name)
    }
  }
}

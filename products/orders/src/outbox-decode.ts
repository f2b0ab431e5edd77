/** Decodes stored events into the orders and executions to archive. It needs no `Book`, so it can run on any thread. */

import { endOf, finishesOrder, firstEvent, isExecution, orderOf, readExecution } from './chunks.ts'
import { readOrder } from './record.ts'
import { viewOfBytes } from './schema.ts'
import type { Execution, Order } from './types.ts'

export function decodeOutbox(
  instrument: string,
  chunks: readonly Uint8Array[],
): { orders: Order[]; executions: Execution[] } {
  const orders: Order[] = []
  const executions: Execution[] = []
  for (const chunk of chunks.map(viewOfBytes)) {
    for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event)) {
      if (isExecution(chunk, event)) executions.push(readExecution(chunk, event, instrument))
      if (finishesOrder(chunk, event)) orders.push(readOrder(chunk, orderOf(chunk, event), instrument))
    }
  }
  return { orders, executions }
}

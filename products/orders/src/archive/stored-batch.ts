/**
 * Archive batches that stay in their stored encoding until their rows are read. The built-in archives therefore decode
 * them on the archive's worker thread.
 */

import {
  endOf,
  finishesOrder,
  firstEvent,
  isExecution,
  isLateFill,
  orderOf,
  readExecution,
  sequenceOf,
} from '../format/chunks.ts'
import { idOf, readOrder } from '../format/record.ts'
import { viewOfBytes } from '../format/schema.ts'
import type { Execution, Order } from '../types.ts'
import type { Archive, ArchiveBatch } from './archive.ts'

export interface PackedBatch extends Pick<ArchiveBatch, 'instrument' | 'id' | 'restoredAt'> {
  readonly chunks: readonly Uint8Array<ArrayBuffer>[]
  /**
   * Whether the archive's thread may take ownership of the chunks, which leaves the batch empty here. Cloning them
   * would stop trading for milliseconds, and the originals would pile up until they cause a full garbage collection.
   */
  readonly isTransferable: boolean
}

const packedForms = new WeakMap<ArchiveBatch, PackedBatch>()
const consumers = new WeakSet<object>()

/** Marks an archive method that only forwards its batches to a worker thread, so their buffers can be transferred. */
export function consumer<Value>(
  method: (batches: readonly ArchiveBatch[], signal: AbortSignal) => Promise<Value>,
): typeof method {
  consumers.add(method)
  return method
}

/**
 * Whether a batch's buffers may be transferred to the archive. False for a user-supplied archive, even one that wraps a
 * built-in one, because it may read a batch after passing it on.
 */
export const consumesBatches = ({ store, contains }: Archive): boolean =>
  consumers.has(store) && consumers.has(contains!)

/**
 * Whether the archive may get a batch without orders. An archive that was written for format version 1 does not expect
 * one. It sets no `sizesMax`, but may have copied that member from a built-in archive that it wraps.
 */
export const takesExecutionsAlone = (archive: Archive): boolean =>
  consumers.has(archive.store) || (archive.sizesMax !== undefined && !consumers.has(archive.contains!))

export function hasOrders(bytes: Uint8Array): boolean {
  const chunk = viewOfBytes(bytes)
  for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event))
    if (finishesOrder(chunk, event)) return true
  return false
}

export function lazyBatch(packed: PackedBatch): ArchiveBatch {
  let decoded: ReturnType<typeof decodeOutbox> | undefined
  const contents = (): ReturnType<typeof decodeOutbox> => {
    decoded ??= decodeOutbox(packed.instrument, packed.chunks)
    return decoded
  }
  const batch = {
    instrument: packed.instrument,
    id: packed.id,
    ...(packed.restoredAt !== undefined && { restoredAt: packed.restoredAt }),
    get orders() {
      return contents().orders
    },
    get executions() {
      return contents().executions
    },
  }
  packedForms.set(batch, packed)
  return batch
}

/**
 * Returns a batch's encoded form, which is cheaper to send to another thread. A batch that user code built has none,
 * and is returned unchanged.
 */
export const packedOf = (batch: ArchiveBatch): PackedBatch | ArchiveBatch => packedForms.get(batch) ?? batch

export const unpacked = (batch: PackedBatch | ArchiveBatch): ArchiveBatch =>
  'chunks' in batch ? lazyBatch(batch) : batch

/**
 * Returns the test for the events of a batch that give a row of orders. If late fills have changed an order within the
 * batch, only the last one does.
 */
export function orderRowsOf(chunks: readonly Uint8Array[]): (chunk: DataView, event: number) => boolean {
  const lastFills = new Map<number, number>()
  for (const chunk of chunks.map(viewOfBytes))
    for (let event = firstEvent, end = chunk.byteLength; event < end; event = endOf(chunk, event))
      if (isLateFill(chunk, event)) lastFills.set(idOf(chunk, orderOf(chunk, event)), sequenceOf(chunk, event))
  if (lastFills.size === 0) return finishesOrder
  return (chunk, event) =>
    finishesOrder(chunk, event) && sequenceOf(chunk, event) >= (lastFills.get(idOf(chunk, orderOf(chunk, event))) ?? 0)
}

/** Decodes stored events into the orders and executions to archive. It needs no `Book`, so it can run on any thread. */
function decodeOutbox(instrument: string, chunks: readonly Uint8Array[]): { orders: Order[]; executions: Execution[] } {
  const orders: Order[] = []
  const executions: Execution[] = []
  const isOrderRow = orderRowsOf(chunks)
  for (const chunk of chunks.map(viewOfBytes)) {
    for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event)) {
      if (isExecution(chunk, event)) executions.push(readExecution(chunk, event, instrument))
      if (isOrderRow(chunk, event)) orders.push(readOrder(chunk, orderOf(chunk, event), instrument))
    }
  }
  return { orders, executions }
}

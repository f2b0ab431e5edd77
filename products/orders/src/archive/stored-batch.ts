/**
 * An archive batch in its stored encoding. It is decoded lazily, which for the built-in archives happens on their
 * thread.
 */

import { decodeOutbox } from '../outbox-decode.ts'
import type { Archive, ArchiveBatch } from './archive.ts'

export interface PackedBatch extends Pick<ArchiveBatch, 'instrument' | 'id'> {
  readonly chunks: readonly Uint8Array<ArrayBuffer>[]
  /**
   * Whether the archive's thread may take ownership of the chunks, which leaves the batch empty here. Cloning them
   * would stop trading for milliseconds, and the originals would pile up until they cause a full garbage collection.
   */
  readonly isTransferable: boolean
}

const packedForms = new WeakMap<ArchiveBatch, PackedBatch>()
const consumers = new WeakSet<object>()

/** Marks a method of an archive that only passes its batches to a thread. */
export function consumer<Value>(
  method: (batches: readonly ArchiveBatch[], signal: AbortSignal) => Promise<Value>,
): typeof method {
  consumers.add(method)
  return method
}

/** False for a program's own archive, even one that wraps ours: it may read a batch after passing it on. */
export const consumesBatches = ({ store, contains }: Archive): boolean =>
  consumers.has(store) && consumers.has(contains!)

export function lazyBatch(packed: PackedBatch): ArchiveBatch {
  let decoded: ReturnType<typeof decodeOutbox> | undefined
  const contents = (): ReturnType<typeof decodeOutbox> => {
    decoded ??= decodeOutbox(packed.instrument, packed.chunks)
    return decoded
  }
  const batch = {
    instrument: packed.instrument,
    id: packed.id,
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

/** The cheapest form in which to send a batch to another thread. A batch that a program has built is returned unchanged. */
export const packedOf = (batch: ArchiveBatch): PackedBatch | ArchiveBatch => packedForms.get(batch) ?? batch

export const unpacked = (batch: PackedBatch | ArchiveBatch): ArchiveBatch =>
  'chunks' in batch ? lazyBatch(batch) : batch

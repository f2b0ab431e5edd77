/**
 * What the store keeps of finished orders: the order until it is archived, a receipt under its client order id for ever,
 * and the ids of each archive batch. Receipts keep placements idempotent without asking the archive.
 */

import { draft, type Rows, type RowTable, UniqueIndex, type WriteBatch } from '@orbitkv/records'
import type { ShardOwner } from '@orbitkv/store'
import type { Instrument } from './instruments.ts'
import {
  field,
  keyBytes,
  keyOf,
  keysFrom,
  keyspaces,
  numberInKey,
  orderBytes,
  readStoredOrder,
  writeKey,
} from './schema.ts'
import { type Order, type OrderState, states } from './types.ts'

export interface Receipt {
  readonly id: number
  readonly version: number
  readonly fingerprint: number
  readonly state: OrderState
}

const idBytes = 6
const receiptBytes = 13
const clientKeyBytesMax = 4 + field.user.bytes + 1 + field.clientOrderId.bytes

export class FinishedOrders {
  readonly #owner: ShardOwner
  readonly #key = new Uint8Array(clientKeyBytesMax)

  constructor(owner: ShardOwner) {
    this.#owner = owner
  }

  /** Stores the order in the draft row as finished. */
  add(batch: WriteBatch, rows: Rows): void {
    const length = rows.usedBytes(draft)
    const start = batch.reserve(length + keyBytes + receiptBytes + clientKeyBytesMax)
    const { bytes, view } = batch
    const source = rows.view
    for (let i = 0; i < length; i += 4) view.setInt32(start + i, source.getInt32(i, true), true)
    const key = start + length
    const id = field.id.read(source, draft)
    writeKey(view, key, field.instrument.read(source, draft), id)
    batch.put(keyspaces.finished, key, key + keyBytes, bytes, start, key)

    const receipt = key + keyBytes
    view.setUint32(receipt, id >>> 0, true)
    view.setUint16(receipt + 4, id / 2 ** 32, true)
    view.setUint32(receipt + 6, field.version.read(source, draft), true)
    view.setUint16(receipt + 10, field.fingerprint.read(source, draft), true)
    bytes[receipt + 12] = source.getUint8(field.state.offset)
    const clientKey = receipt + receiptBytes
    batch.put(keyspaces.clientIds, clientKey, writeClientKey(source, bytes, clientKey), bytes, receipt, clientKey)
  }

  /** For the instrument, user and client order id in the draft row. */
  receiptOf(source: DataView): Receipt | undefined {
    const record = this.#owner.get(keyspaces.clientIds, this.#key, 0, writeClientKey(source, this.#key, 0))
    if (record === undefined) return undefined
    const value = bufferOf(record)
    const [id, version, fingerprint] = [value.readUIntLE(0, idBytes), value.readUInt32LE(6), value.readUInt16LE(10)]
    return { id, version, fingerprint, state: states[value[12]!]! }
  }

  get(instrument: Instrument, id: number): Order | undefined {
    const record = this.#owner.get(keyspaces.finished, keyOf(instrument.number, id), 0, keyBytes)
    return (
      record && readStoredOrder(record.bytes, record.valueStart, Math.min(record.valueBytes, orderBytes), instrument)
    )
  }

  /** The lowest ids that are not archived. */
  ids({ number }: Instrument, limit: number): number[] {
    const records = this.#owner.range(keyspaces.finished, { ...keysFrom(number, 0), limit })
    return Array.from(records, ({ bytes, keyStart }) => numberInKey(bytes, keyStart))
  }

  remove(batch: WriteBatch, { number }: Instrument, ids: readonly number[]): void {
    for (const id of ids) {
      const key = batch.reserve(keyBytes)
      writeKey(batch.view, key, number, id)
      batch.delete(keyspaces.finished, key, key + keyBytes)
    }
  }

  /** Records the ascending ids of an archive batch under the highest of them. */
  addBatch(batch: WriteBatch, { number }: Instrument, ids: readonly number[]): void {
    const value = Buffer.alloc(ids.length * idBytes)
    for (const [index, id] of ids.entries()) value.writeUIntLE(id, index * idBytes, idBytes)
    const key = batch.reserve(keyBytes)
    writeKey(batch.view, key, number, ids.at(-1)!)
    batch.put(keyspaces.batches, key, key + keyBytes, value, 0, value.length)
  }

  idsOfBatch({ number }: Instrument, batchId: number): number[] {
    const value = bufferOf(this.#owner.get(keyspaces.batches, keyOf(number, batchId), 0, keyBytes)!)
    return Array.from({ length: value.length / idBytes }, (_, index) => value.readUIntLE(index * idBytes, idBytes))
  }

  /** The archive batch that holds an order, or undefined. Reads the batches whose highest id is not below it. */
  batchOf({ number }: Instrument, id: number): number | undefined {
    for (const record of this.#owner.range(keyspaces.batches, keysFrom(number, id))) {
      const value = bufferOf(record)
      let low = 0
      let high = value.length / idBytes - 1
      while (low < high) {
        const middle = (low + high) >>> 1
        if (value.readUIntLE(middle * idBytes, idBytes) < id) low = middle + 1
        else high = middle
      }
      if (value.readUIntLE(low * idBytes, idBytes) === id) return numberInKey(record.bytes, record.keyStart)
    }
    return undefined
  }
}

/** Finds the orders that the current transaction has finished. Their deleted rows are not reused before it ends. */
export class JustFinished {
  readonly byId: UniqueIndex
  readonly byClientId: UniqueIndex
  readonly #rows: Rows

  constructor({ rows, definition }: RowTable) {
    this.#rows = rows
    this.byId = new UniqueIndex(rows, definition, { on: definition.key })
    this.byClientId = new UniqueIndex(rows, definition, definition.indexes.byClientId!)
  }

  /** The draft holds the final state of the deleted row. */
  add(row: number): void {
    this.#rows.copy(draft, row)
    this.byId.add(row)
    this.byClientId.add(row)
  }

  clear(): void {
    this.byId.clear()
    this.byClientId.clear()
  }
}

export function bufferOf(record: { bytes: Uint8Array; valueStart: number; valueBytes: number }): Buffer {
  return Buffer.from(record.bytes.buffer, record.bytes.byteOffset + record.valueStart, record.valueBytes)
}

/** Instrument, user, a zero byte and the client order id. Returns the end of the key. */
function writeClientKey(source: DataView, key: Uint8Array, start: number): number {
  for (let i = 0; i < 4; i++) key[start + i] = source.getUint8(field.instrument.offset + 3 - i)
  const separator = copyText(source, field.user, key, start + 4)
  key[separator] = 0
  return copyText(source, field.clientOrderId, key, separator + 1)
}

function copyText(source: DataView, { offset, bytes }: typeof field.user, target: Uint8Array, start: number): number {
  let end = start
  for (let i = offset; i < offset + bytes; i++) {
    const byte = source.getUint8(i)
    if (byte === 0) break
    target[end++] = byte
  }
  return end
}

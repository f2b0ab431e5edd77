/** Turns a batch into the columns of its two Parquet files. Spec: docs/formats/orders-archive-v3.md */

import { add } from '../commands/amounts.ts'
import {
  endOf,
  executedAtOf,
  firstEvent,
  isExecution,
  orderOf,
  sequenceOf,
  takenOf,
  tradeIdBytesOf,
  tradeIdStartOf,
} from '../format/chunks.ts'
import {
  amountAt,
  clientOrderIdBytesOf,
  clientOrderIdStartOf,
  dataBytesOf,
  dataStartOf,
  expiryOf,
  idOf,
  offsets,
  priceScaleOf,
  quantityScaleOf,
  sideOf,
  stateOf,
  userBytesOf,
  versionOf,
} from '../format/record.ts'
import { getU48, viewOfBytes } from '../format/schema.ts'
import type { ArchiveBatch } from './archive.ts'
import { executionRelation, orderRelation, type Relation } from './columns.ts'
import { DictionaryColumn, IntegerColumn, type ParquetColumn, TextColumn } from './parquet-columns.ts'
import { orderRowsOf, packedOf } from './stored-batch.ts'

/** Columns by name, in the order of the file. */
export type ParquetTable = ReadonlyMap<string, ParquetColumn>

export function tablesOf(batch: ArchiveBatch): { orders: ParquetTable; executions: ParquetTable } {
  const orders = new OrderColumns()
  const executions = new ExecutionColumns()
  const source = packedOf(batch)
  const isPacked = 'chunks' in source
  if (isPacked) addEvents(batch.instrument, source.chunks, orders, executions)
  return {
    orders: tableOf(orderRelation, orders, isPacked ? [] : source.orders),
    executions: tableOf(executionRelation, executions, isPacked ? [] : (source.executions ?? [])),
  }
}

export const tableOfRows = <Row>(relation: Relation<Row>, rows: readonly Row[]): ParquetTable =>
  tableOf(relation, relation.name === 'orders' ? new OrderColumns() : new ExecutionColumns(), rows)

function addEvents(
  instrument: string,
  chunks: readonly Uint8Array[],
  orders: OrderColumns,
  executions: ExecutionColumns,
): void {
  const isOrderRow = orderRowsOf(chunks)
  for (const chunk of chunks.map(viewOfBytes))
    for (let event = firstEvent, end = chunk.byteLength; event < end; event = endOf(chunk, event)) {
      if (isExecution(chunk, event)) executions.add(instrument, chunk, event)
      if (isOrderRow(chunk, event)) orders.add(instrument, chunk, orderOf(chunk, event))
    }
}

/**
 * Appends `rows` to the columns in `byField`, which has one for each field, and returns the columns by their stored
 * names.
 */
function tableOf<Row>({ columns }: Relation<Row>, byField: object, rows: readonly Row[]): ParquetTable {
  const table = new Map<string, ParquetColumn>()
  for (const { name, field } of columns) {
    const column: ParquetColumn = Reflect.get(byField, field)
    for (const row of rows) column.add(row[field] as never)
    table.set(name, column)
  }
  return table
}

/** The columns of the orders file. Amounts are strings, since common readers turn Parquet's DECIMAL into floats. */
class OrderColumns {
  readonly instrument = new DictionaryColumn()
  readonly id = new IntegerColumn()
  readonly clientOrderId = new TextColumn()
  readonly user = new TextColumn()
  readonly side = new DictionaryColumn()
  readonly state = new DictionaryColumn()
  readonly price = new TextColumn()
  readonly quantity = new TextColumn()
  readonly filled = new TextColumn()
  readonly version = new IntegerColumn()
  readonly createdAt = new IntegerColumn()
  readonly updatedAt = new IntegerColumn()
  readonly expiresAt = new IntegerColumn()
  readonly data = new TextColumn()

  add(instrument: string, view: DataView, order: number): void {
    const filled = amountAt(view, order, offsets.filled)
    this.instrument.add(instrument)
    this.id.add(idOf(view, order))
    this.clientOrderId.addStored(view, clientOrderIdStartOf(view, order), clientOrderIdBytesOf(view, order))
    this.user.addStored(view, order + offsets.user, userBytesOf(view, order))
    this.side.add(sideOf(view, order))
    this.state.add(stateOf(view, order))
    this.price.addAmount(amountAt(view, order, offsets.price), priceScaleOf(view, order))
    this.quantity.addAmount(add(filled, amountAt(view, order, offsets.unfilled)), quantityScaleOf(view, order))
    this.filled.addAmount(filled, quantityScaleOf(view, order))
    this.version.add(versionOf(view, order))
    this.createdAt.add(getU48(view, order + offsets.createdAt))
    this.updatedAt.add(getU48(view, order + offsets.updatedAt))
    this.expiresAt.add(expiryOf(view, order))
    this.data.addStored(view, dataStartOf(view, order), dataBytesOf(view, order))
  }
}

class ExecutionColumns {
  readonly instrument = new DictionaryColumn()
  readonly sequence = new IntegerColumn()
  readonly orderId = new IntegerColumn()
  readonly user = new TextColumn()
  readonly side = new DictionaryColumn()
  readonly price = new TextColumn()
  readonly quantity = new TextColumn()
  readonly executedAt = new IntegerColumn()
  readonly tradeId = new TextColumn()

  add(instrument: string, view: DataView, event: number): void {
    const order = orderOf(view, event)
    this.instrument.add(instrument)
    this.sequence.add(sequenceOf(view, event))
    this.orderId.add(idOf(view, order))
    this.user.addStored(view, order + offsets.user, userBytesOf(view, order))
    this.side.add(sideOf(view, order))
    this.price.addAmount(takenOf(view, event, 'price'), priceScaleOf(view, order))
    this.quantity.addAmount(takenOf(view, event, 'quantity'), quantityScaleOf(view, order))
    this.executedAt.add(executedAtOf(view, event))
    this.tradeId.addStored(view, tradeIdStartOf(event), tradeIdBytesOf(view, event))
  }
}

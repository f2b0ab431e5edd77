/**
 * Reads a few orders from a Parquet file without decoding the others. It searches the column of ids, and then takes
 * each order from one page of every other column.
 *
 * It knows only the layout that parquet-file.ts writes. Any other file, such as one of version 1 or a shifted one, is
 * left to parquet-reader.ts.
 */

import type { ColumnMetaData, FileMetaData } from 'hyparquet'
import { viewOfBytes } from '../format/schema.ts'
import type { Order } from '../types.ts'
import { loadPackage } from './archive.ts'
import { orderRelation, rowOf } from './columns.ts'
import { indexPageHeader } from './parquet-columns.ts'

/** Returns the orders with these ids, or undefined if it finds none or the file has another layout. `isUnique` says that no id has two rows. */
export type PickOrders = (file: Uint8Array, ids: ReadonlySet<number>, isUnique?: boolean) => Order[] | undefined

interface Page {
  readonly firstRow: number
  readonly rowCount: number
  readonly isDictionary: boolean
  read(): Buffer
}

/** Imports hyparquet and returns the function. Fails with `orders.package_missing`. */
export async function loadPicker(): Promise<PickOrders> {
  const { parquetMetadata, snappyUncompress } = await loadPackage('hyparquet', () => import('hyparquet'))
  const { deserializeTCompactProtocol } = await import('hyparquet/src/thrift.js')

  /** Yields the pages of a column, up to the first of a kind that parquet-file.ts does not write. */
  function* pagesOf(file: Uint8Array, column: ColumnMetaData): Generator<Page> {
    const reader = { view: viewOfBytes(file), offset: Number(column.dictionary_page_offset ?? column.data_page_offset) }
    const encoding = column.dictionary_page_offset === undefined ? encodings.plain : encodings.dictionary
    for (let firstRow = 0; firstRow < column.num_values; ) {
      const header = deserializeTCompactProtocol(reader)
      const { field_2: bytes, field_3: compressedBytes, field_5: data, field_7: dictionary } = header
      if (!(compressedBytes > 0) || (dictionary === undefined && data?.field_2 !== encoding)) return
      const start = reader.offset
      const read = (): Buffer => {
        const page = Buffer.allocUnsafe(bytes)
        snappyUncompress(file.subarray(start, start + compressedBytes), page)
        return page
      }
      yield { firstRow, rowCount: (data ?? dictionary).field_1, isDictionary: data === undefined, read }
      reader.offset += compressedBytes
      firstRow += data?.field_1 ?? 0
    }
  }

  return (file, ids, isUnique = false) => {
    const footerBytes = viewOfBytes(file).getUint32(file.length - 8, true) + 8
    const columns = ownColumns(parquetMetadata(new Uint8Array(file.subarray(-footerBytes)).buffer))
    // In a shifted file, the first row has no instrument.
    if (columns === undefined || valuesAt(pagesOf(file, columns[0]!), false, [0]) === undefined) return undefined
    const rows = rowsWith(pagesOf(file, columns[1]!), ids, isUnique)
    if (rows.length === 0) return undefined
    const values = columns.map((column) => valuesAt(pagesOf(file, column), column.type === 'INT64', rows))
    if (values.includes(undefined)) return undefined
    return rows.map((_, index) =>
      rowOf(
        orderRelation,
        values.map((column) => column![index]),
      ),
    )
  }
}

/** The numbers of `PLAIN` and `RLE_DICTIONARY` in a page header. */
const encodings = { plain: 0, dictionary: 8 }

function ownColumns({ schema, row_groups: groups }: FileMetaData): ColumnMetaData[] | undefined {
  const columns = groups.flatMap((group) => group.columns.map(({ meta_data }) => meta_data!))
  const isOwn = orderRelation.columns.every(({ name, type }, index) => {
    const element = schema[index + 1]
    const column = columns[index]
    if (element?.name !== name || element.repetition_type !== 'REQUIRED' || column?.codec !== 'SNAPPY') return false
    if (type !== 'integer') return column.type === 'BYTE_ARRAY'
    return column.type === 'INT64' && column.dictionary_page_offset === undefined
  })
  return isOwn && columns.length === orderRelation.columns.length ? columns : undefined
}

const integerAt = (page: DataView, row: number): number =>
  page.getUint32(8 * row, true) + page.getInt32(8 * row + 4, true) * 2 ** 32

function rowsWith(pages: Iterable<Page>, ids: ReadonlySet<number>, isUnique: boolean): number[] {
  const rows: number[] = []
  const min = Math.min(...ids)
  const max = Math.max(...ids)
  for (const { firstRow, rowCount, read } of pages) {
    const page = viewOfBytes(read())
    for (let row = 0; row < rowCount; row++) {
      const id = integerAt(page, row)
      if (id >= min && id <= max && ids.has(id)) rows.push(firstRow + row)
    }
    if (isUnique && rows.length === ids.size) break
  }
  return rows
}

/** The values of a column in `rows`, which are in ascending order. */
function valuesAt(pages: Iterable<Page>, isInteger: boolean, rows: readonly number[]): unknown[] | undefined {
  const values: unknown[] = []
  let dictionary: string[] | undefined
  for (const { firstRow, rowCount, isDictionary, read } of pages) {
    if (isDictionary) dictionary = textsAt(read(), [...Array(rowCount).keys()])
    if (isDictionary || rows[values.length]! >= firstRow + rowCount) continue
    const page = read()
    const wanted = rows.map((row) => row - firstRow).filter((row) => row >= 0 && row < rowCount)
    if (dictionary !== undefined) {
      const header = indexPageHeader(rowCount)
      if (header.some((byte, at) => page[at] !== byte)) return undefined
      for (const row of wanted) values.push(dictionary[page[header.length + row]!])
    } else values.push(...(isInteger ? wanted.map((row) => integerAt(viewOfBytes(page), row)) : textsAt(page, wanted)))
    if (values.length === rows.length) return values.includes(undefined) ? undefined : values
  }
  return undefined
}

function textsAt(page: Buffer, rows: readonly number[]): string[] {
  const texts: string[] = []
  for (let row = 0, at = 0; texts.length < rows.length; row++) {
    const end = at + 4 + page.readUInt32LE(at)
    if (row === rows[texts.length]) texts.push(page.toString('utf8', at + 4, end))
    at = end
  }
  return texts
}

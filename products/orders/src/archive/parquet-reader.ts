/**
 * Reads the rows of an archive's Parquet file with hyparquet, which shares no code with our encoder. It recognises a
 * shifted file, and returns the values to their rows. Spec: docs/formats/orders-archive-v2.md#shifted-files
 */

import { ordersErrors } from '../errors.ts'
import { loadPackage } from './archive.ts'
import { lostValue, type Relation, rowOf } from './columns.ts'

export interface DecodedFile<Row> {
  /** In a shifted or partly repaired file, `side` and `state` may be `lostValue`. */
  readonly rows: Row[]
  readonly isShifted: boolean
}

/** Decodes the file that is stored under `key`. With `ids`, it returns only the rows of those orders. */
export type Decode = <Row>(
  relation: Relation<Row>,
  key: string,
  file: Uint8Array,
  ids?: ReadonlySet<number>,
) => Promise<DecodedFile<Row>>

const dictionaryColumns = ['instrument', 'side', 'state']
/** The row at which the faulty encoder first shifted a column. */
const firstShiftRow = 4096
/** hyparquet's own decoder drops a U+FEFF at the start of a text. */
const textDecoder = new TextDecoder('utf-8', { ignoreBOM: true })
const parsers = { stringFromBytes: (bytes: Uint8Array): string => bytes && textDecoder.decode(bytes) }

/** Imports hyparquet and returns the decoder. Fails with `orders.package_missing`. */
export async function loadDecoder(): Promise<Decode> {
  const { parquetMetadata, parquetRead } = await loadPackage('hyparquet', () => import('hyparquet'))
  return async (relation, key, bytes, ids) => {
    const file = new Uint8Array(bytes).buffer
    const metadata = parquetMetadata(file)
    const count = Number(metadata.num_rows)
    const columns = new Map<string, unknown[]>()
    await parquetRead({
      file,
      metadata,
      parsers,
      onChunk({ columnName, columnData, rowStart }) {
        const values = columns.get(columnName) ?? new Array(count)
        for (let index = 0; index < columnData.length; index++) values[rowStart + index] = columnData[index]
        columns.set(columnName, values)
      },
    })
    // The shift puts a page header in the first rows, and that is no index of the instrument's dictionary.
    const isShifted = count > firstShiftRow && columns.get('instrument')?.[0] === undefined
    for (const { meta_data } of isShifted ? metadata.row_groups[0]!.columns : []) {
      const [name = ''] = meta_data!.path_in_schema
      const { min_value: min, max_value: max } = meta_data!.statistics ?? {}
      if (dictionaryColumns.includes(name)) unshift(columns.get(name)!, min === max ? min : lostValue)
    }
    const ordered = relation.columns.map(({ name, type }) => {
      const values = columns.get(name)
      if (values === undefined ? type === 'optional' : !values.includes(undefined)) return values
      throw ordersErrors.archive_damaged({ problem: `the column ${name} of ${key} lacks values` })
    })
    const rows = []
    for (let row = 0; row < count; row++) {
      if (ids !== undefined && !ids.has(Number(ordered[1]![row]))) continue
      const values = ordered.map((column) => column?.[row])
      rows.push(rowOf(relation, values))
    }
    return { rows, isShifted }
  }
}

/**
 * Undoes the shifts of one column, the last one first. Each inserted a page header before the rows written so far, and
 * dropped as many values from their end. Those rows get `filler`.
 */
function unshift(values: unknown[], filler: unknown, row = firstShiftRow): void {
  if (row >= values.length) return
  unshift(values, filler, 4 * (row + 1))
  const varintBits = 32 - Math.clz32(2 * Math.ceil(row / 8) + 1)
  const headerBytes = 1 + Math.ceil(varintBits / 7)
  values.copyWithin(0, headerBytes, row).fill(filler, row - headerBytes, row)
}

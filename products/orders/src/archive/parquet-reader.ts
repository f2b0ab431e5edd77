/**
 * Reads the rows of an archive's Parquet file with hyparquet, which shares no code with our encoder. It recognises a
 * shifted file, and returns the values to their rows. Spec: docs/formats/orders-archive-v2.md#shifted-files
 */

import { ordersErrors } from '../errors.ts'
import { loadPackage } from './archive.ts'
import { type Column, lostValue, type Relation, rowOf } from './columns.ts'

/** In a shifted or partly repaired file, `side` and `state` may be `lostValue`. */
export interface DecodedFile<Row> {
  readonly isShifted: boolean
  /** Returns all rows, or only those whose number is in `ids`. */
  rows(ids?: ReadonlySet<number>): Row[]
  /** Whether the file has exactly these rows, in this order. It is faster than comparing the result of `rows`. */
  equals(expected: readonly Row[]): boolean
}

/** Decodes the file that is stored under `key`. */
export type Decode = <Row>(relation: Relation<Row>, key: string, file: Uint8Array) => Promise<DecodedFile<Row>>

const dictionaryColumns = ['instrument', 'side', 'state']
/** The row at which the faulty encoder first shifted a column. */
const firstShiftRow = 4096
/** hyparquet's own decoder drops a U+FEFF at the start of a text. */
const textDecoder = new TextDecoder('utf-8', { ignoreBOM: true })
/** Up to this length, a loop is faster than a call of the decoder. */
const shortTextBytes = 12

function stringFromBytes(bytes: Uint8Array): string {
  let text = ''
  for (let at = 0; at < bytes.length && bytes.length <= shortTextBytes && bytes[at]! < 0x80; at++)
    text += String.fromCharCode(bytes[at]!)
  return text.length === bytes.length ? text : textDecoder.decode(bytes)
}

/** Imports hyparquet and returns the decoder. Fails with `orders.package_missing`. */
export async function loadDecoder(): Promise<Decode> {
  const { parquetMetadata, parquetRead } = await loadPackage('hyparquet', () => import('hyparquet'))
  return async (relation, key, bytes) => {
    const file = new Uint8Array(bytes).buffer
    const metadata = parquetMetadata(file)
    const count = Number(metadata.num_rows)
    const columns = new Map<string, unknown[]>()
    await parquetRead({
      file,
      metadata,
      parsers: { stringFromBytes: (bytes) => bytes && stringFromBytes(bytes) },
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
    return {
      isShifted,
      rows(ids) {
        const indexes = [...ordered[1]!.keys()].filter((index) => ids?.has(Number(ordered[1]![index])) ?? true)
        return indexes.map((index) =>
          rowOf(
            relation,
            ordered.map((values) => values?.[index]),
          ),
        )
      },
      equals: (expected) =>
        expected.length === count &&
        relation.columns.every((column, index) => hasValues(ordered[index] ?? [], column, expected)),
    }
  }
}

/** Checks a file before it is stored. `rows` must not have passed through the encoder. */
export async function assertDecodesTo<Row>(
  decode: Decode,
  relation: Relation<Row>,
  key: string,
  file: Uint8Array,
  rows: readonly Row[],
): Promise<void> {
  const decoded = await decode(relation, key, file)
  if (!decoded.isShifted && decoded.equals(rows)) return
  throw ordersErrors.archive_unavailable({ reason: `${key} was not written, because it does not decode to its rows` })
}

function hasValues<Row>(values: readonly unknown[], { field, type }: Column<Row>, rows: readonly Row[]): boolean {
  for (let index = 0; index < rows.length; index++)
    if ((type === 'integer' ? Number(values[index]) : values[index]) !== (rows[index]![field] ?? '')) return false
  return true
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

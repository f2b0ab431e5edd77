/**
 * Writes a table as a Parquet file with one row group.
 *
 * hyparquet-writer provides the headers, the footer and Snappy compression. Its column writer is not used, because it
 * takes each value as an object, which costs more than all the rest of archiving.
 */

import type { ColumnChunk, PageHeader, SchemaElement } from 'hyparquet'
import type { ParquetWriter } from 'hyparquet-writer'
import { loadPackage } from './archive.ts'
import { DictionaryColumn, IntegerColumn, type ParquetColumn, pageRows } from './parquet-columns.ts'
import type { ParquetTable } from './parquet-tables.ts'

/** Encodes a table as a Parquet file. Returns undefined if the table has no rows. */
export type Encode = (table: ParquetTable) => Uint8Array | undefined

/** Imports hyparquet-writer and returns the encoder. Fails with `orders.package_missing`. */
export async function loadEncoder(): Promise<Encode> {
  const library = await loadPackage('hyparquet-writer', () => import('hyparquet-writer'))
  const { writePageHeader } = await import('hyparquet-writer/src/datapage.js')

  function writeColumn(
    { writer, compressors }: ParquetWriter,
    name: string,
    column: ParquetColumn,
    isPaged: boolean,
  ): ColumnChunk {
    const start = BigInt(writer.offset)
    let savedBytes = 0
    const writePage = (page: Uint8Array, header: Omit<PageHeader, `${string}_page_size`>): void => {
      const compressed = compressors.SNAPPY(page)
      writePageHeader(writer, {
        ...header,
        uncompressed_page_size: page.length,
        compressed_page_size: compressed.length,
      })
      writer.appendBytes(compressed)
      savedBytes += page.length - compressed.length
    }
    const hasDictionary = column instanceof DictionaryColumn
    if (hasDictionary) {
      const header = { num_values: column.values.length, encoding: 'PLAIN' } as const
      writePage(column.dictionaryPage(), { type: 'DICTIONARY_PAGE', dictionary_page_header: header })
    }
    const dataStart = BigInt(writer.offset)
    const encoding = hasDictionary ? 'RLE_DICTIONARY' : 'PLAIN'
    const levels = { definition_level_encoding: 'RLE', repetition_level_encoding: 'RLE' } as const
    for (const [index, page] of column.pages(isPaged).entries()) {
      const num_values = isPaged ? Math.min(pageRows, column.count - index * pageRows) : column.count
      writePage(page, { type: 'DATA_PAGE', data_page_header: { num_values, encoding, ...levels } })
    }
    const bytes = BigInt(writer.offset) - start
    return {
      file_offset: start,
      meta_data: {
        type: elementOf(name, column).type!,
        encodings: hasDictionary ? ['PLAIN', encoding] : [encoding],
        path_in_schema: [name],
        codec: 'SNAPPY',
        num_values: BigInt(column.count),
        total_compressed_size: bytes,
        total_uncompressed_size: bytes + BigInt(savedBytes),
        data_page_offset: dataStart,
        ...(hasDictionary && { dictionary_page_offset: start }),
        statistics: { null_count: 0n, ...boundsOf(column) },
      },
    }
  }

  return (table) => {
    const [{ count }] = table.values()
    if (count === 0) return undefined
    const writer = new library.ByteWriter()
    const elements = Array.from(table, ([name, column]) => elementOf(name, column))
    const file = new library.ParquetWriter({
      writer,
      schema: [{ name: 'root', num_children: table.size }, ...elements],
    })
    // Only orders are looked up.
    const isPaged = table.has('id')
    const columns = Array.from(table, ([name, column]) => writeColumn(file, name, column, isPaged))
    const bytes = columns.reduce((sum, { meta_data }) => sum + meta_data!.total_uncompressed_size, 0n)
    file.num_rows = BigInt(count)
    file.row_groups.push({ columns, num_rows: file.num_rows, total_byte_size: bytes })
    void file.finish()
    return writer.getBytes()
  }
}

function elementOf(name: string, column: ParquetColumn): SchemaElement {
  const element = { name, repetition_type: 'REQUIRED' } as const
  if (column instanceof IntegerColumn) return { ...element, type: 'INT64' }
  return { ...element, type: 'BYTE_ARRAY', converted_type: 'UTF8' }
}

/** The minimum and maximum of a column, which let a query skip files by instrument, id or time. */
function boundsOf(column: ParquetColumn): { min_value?: bigint | string; max_value?: bigint | string } {
  if (column instanceof IntegerColumn) return { min_value: BigInt(column.min), max_value: BigInt(column.max) }
  if (!(column instanceof DictionaryColumn)) return {}
  const sorted = column.values.toSorted()
  return { min_value: sorted[0], max_value: sorted.at(-1)! }
}

/** An archive of Parquet files in an object store or a directory. A batch always has the same object key, so a retry adds nothing. */

import type { Order } from '../types.ts'
import { type Archive, assertArchived, columns, loadPackage, orderFromColumns } from './archive.ts'
import type { ArchiveFiles } from './directory.ts'

/** Closes the object store when it is closed. Fails with `orders.package_missing`. */
export async function parquetArchive(objects: ArchiveFiles): Promise<Archive> {
  const { parquetWriteBuffer } = await loadPackage('hyparquet-writer', () => import('hyparquet-writer'))
  const { parquetReadObjects } = await loadPackage('hyparquet', () => import('hyparquet'))

  // Decimals are strings, since common readers turn Parquet's DECIMAL into floats.
  function encode(orders: readonly Order[]): Uint8Array {
    const columnData = columns.map(({ name, field, type }) => ({
      name,
      nullable: false,
      type: type === 'integer' ? ('INT64' as const) : ('STRING' as const),
      data: orders.map((order) => (type === 'integer' ? BigInt(order[field]) : order[field])),
    }))
    return new Uint8Array(parquetWriteBuffer({ columnData }))
  }

  async function read(key: string, signal: AbortSignal): Promise<Order[]> {
    const rows = await parquetReadObjects({ file: new Uint8Array(await objects.get(key, { signal })).buffer })
    return rows.map((row) => orderFromColumns((index) => row[columns[index]!.name]))
  }

  return {
    async store(batches, signal) {
      for (const { instrument, id, orders } of batches) {
        const key = objectKey(instrument, id)
        if ((await objects.head(key, { signal })) === undefined) await objects.put(key, encode(orders), { signal })
        assertArchived(orders, await read(key, signal))
      }
    },
    async find({ instrument, batch, id }, signal) {
      return (await read(objectKey(instrument, batch), signal)).find((order) => order.id === id)
    },
    close: () => objects.close(),
  }
}

function objectKey(instrument: string, batch: number): string {
  const folder = instrument.replace(/[^A-Z0-9-]/g, (char) => `_${char.charCodeAt(0).toString(16)}`)
  return `${folder}/${String(batch).padStart(15, '0')}.parquet`
}

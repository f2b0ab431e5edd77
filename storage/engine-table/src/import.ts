/** Builds a new table store from the records of one state, keeping their revisions. */

import { MiB } from '@orbitkv/base'
import { type OpenTable, TableBatch } from '@orbitkv/engine'
import { finishImport, type ImportOptions, prepareImport, tableDirectoryOf } from '@orbitkv/log'
import { handOver, makeDurableDirectory } from '@orbitkv/runtime'
import { scratchKey, section, setKeyOf } from './keys.ts'
import { copyMeta, countsOf, StoredVersions } from './stored.ts'
import { putVersion, versionOf } from './version.ts'

const batchBytesMax = 1 * MiB

/** Creates the store in a new directory. */
export async function importTableStore(
  path: string,
  options: ImportOptions & { readonly backend: string; readonly openTable: OpenTable },
): Promise<void> {
  const { disk, clock, base, backend } = options
  const storeId = await prepareImport(path, options)
  const directory = tableDirectoryOf(path)
  await makeDurableDirectory(disk, directory)
  const table = await options.openTable({ directory, disk, clock })
  try {
    const stored = new StoredVersions(table)
    const meta = { ...copyMeta(stored.meta), ...base, oldestRevision: base.revision }
    const batch = new TableBatch()
    for await (const record of options.records) {
      const version = versionOf(record)
      putVersion(batch, scratchKey, setKeyOf(section.live, version), version)
      countsOf(meta, version.keyspace).live++
      if (batch.usedBytes < batchBytesMax) continue
      await table.ready?.()
      table.write(batch)
      batch.clear()
    }
    stored.write(batch, meta)
    await table.flush()
  } finally {
    await table.close()
    handOver(disk, directory)
  }
  await finishImport(path, options, { storeId, backend, sorted: [] })
}

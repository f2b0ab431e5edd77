/** `open` with the default backend taken from ORBIT_PERSISTENCE_BACKEND, as a server takes it. See use-backend.ts. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { deserialize, serialize } from 'node:v8'
import { Loads, type OpenTable } from '@orbitkv/engine'
import { lmdbTable } from '@orbitkv/engine-lmdb'
import { rocksdbTable } from '@orbitkv/engine-rocksdb'
import { realClock, realDisk } from '@orbitkv/runtime'
import { type Backend, open as openStore } from 'orbitkv'

const backend = process.env.ORBIT_PERSISTENCE_BACKEND as Backend
const nativeTable = { rocksdb: rocksdbTable(), btree: lmdbTable() }[backend as string]

export const open: typeof openStore = (path, options = {}) => {
  if (typeof options !== 'object' || options === null || options.backend !== undefined) return openStore(path, options)
  const isSimulated = options.disk?.kind === 'simulated' || options.disk?.kind === 'memory'
  return openStore(path, { ...options, backend, ...(isSimulated && nativeTable && { table: mirrored(nativeTable) }) })
}

/** A native table works in a real temporary directory. Each flush saves its files on the simulated disk, where power cuts apply. */
function mirrored(openTable: OpenTable): OpenTable {
  return async ({ disk, directory }) => {
    const saved = `${directory}/files`
    const real = mkdtempSync(join(tmpdir(), 'orbit-mirror-'))
    const remove = () => rmSync(real, { recursive: true, force: true })
    process.setMaxListeners(0).once('exit', remove)
    if (disk.exists(saved)) {
      const file = disk.open(saved, 'read')
      const bytes = new Uint8Array(file.size())
      file.read(bytes, 0, bytes.length, 0)
      file.close()
      for (const [name, content] of deserialize(bytes)) writeFileSync(join(real, name), content)
    }
    const table = await openTable({ directory: real, disk: realDisk(), clock: realClock })
    let saves = 0
    const save = async () => {
      const checkpoint = await table.checkpoint()
      const bytes = serialize(checkpoint.files.map(({ name, path }) => [name, readFileSync(path)]))
      await checkpoint.release()
      const path = `${saved}.${++saves}`
      if (disk.exists(path)) disk.remove(path)
      const file = disk.open(path, 'create')
      try {
        file.write(bytes, 0, bytes.length, 0)
        await file.sync()
      } finally {
        file.close()
      }
      return { name: 'files', path, bytes: bytes.length, immutable: false }
    }
    return {
      ...table,
      // Simulated time does not wait for real reader threads, so reads block. tests/cold covers the loading.
      mayMiss: false,
      get: (key, start, end) => Loads.outside(() => table.get(key, start, end)),
      cursor: (range) => Loads.outside(() => table.cursor(range)),
      async flush() {
        disk.rename((await save()).path, saved)
        await disk.syncDirectory(directory)
      },
      async checkpoint() {
        const file = await save()
        return { files: [file], release: async () => disk.remove(file.path) }
      },
      close: () => table.close().finally(remove),
    }
  }
}

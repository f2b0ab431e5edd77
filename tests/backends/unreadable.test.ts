/** Each page of a btree store becomes unreadable in turn. `repair` must save what it saves when that page is zeroed. */

import assert from 'node:assert/strict'
import { globSync, statSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { type Disk, diskErrors, realDisk } from '@orbitkv/runtime'
import { open, repairStore } from 'orbitkv'
import { newDirectory } from './backends.ts'

const pageBytes = 4 * KiB
const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }

/** LMDB needs real files, so this harms the reads of one page of a real disk. */
function harmedDisk(path: string, page: number, harm: 'error' | 'zeros'): Disk {
  const disk = realDisk({ native: false })
  const openFile = disk.open.bind(disk)
  disk.open = (name, mode) => {
    const file = openFile(name, mode)
    if (name !== path) return file
    const read = file.read.bind(file)
    file.read = (target, start, length, offset) => {
      const count = read(target, start, length, offset)
      const from = Math.max(0, page - offset)
      const to = Math.min(count, page + pageBytes - offset)
      if (from >= to) return count
      const cause = Object.assign(new Error('EIO'), { code: 'EIO', syscall: 'read' })
      if (harm === 'error') throw diskErrors.failed({ operation: 'read', path, reason: 'EIO' }, cause)
      target.fill(0, start + from, start + to)
      return count
    }
    file.readAsync = async (...span) => file.read(...span)
    return file
  }
  return disk
}

test('repair of btree loses no more to an unreadable page than to a zeroed one', async () => {
  const path = newDirectory()
  const keys = Array.from({ length: 30 }, (_, index) => `key-${index}`)
  const valueOf = (key: string): string => key.padEnd(key === 'key-7' ? 6000 : 500, '.')
  const store = await open(path, { ...config, backend: 'btree', historyRevisionsMax: 1 })
  for (const key of keys) await store.put(key, valueOf(key))
  await store.compact({ keepHistory: false })
  await store.close()

  const savedOn = async (disk: Disk): Promise<string[]> => {
    const target = newDirectory()
    if (!(await repairStore(path, { disk, target, config })).isWritten) return keys
    const repaired = await open(target, config)
    const saved = keys.filter((key) => repaired.get(key) !== undefined)
    for (const key of saved) assert.equal(Buffer.from(repaired.get(key)!).toString(), valueOf(key))
    await repaired.close()
    return saved
  }
  let partlySaved = 0
  for (const file of globSync(`${path}/**/{data.mdb,root}`)) {
    for (let page = 0; page < statSync(file).size; page += pageBytes) {
      const saved = await savedOn(harmedDisk(file, page, 'error'))
      assert.deepEqual(saved, await savedOn(harmedDisk(file, page, 'zeros')), `${file} at ${page}`)
      if (saved.length > 0 && saved.length < keys.length) partlySaved++
    }
  }
  assert.ok(partlySaved >= 4, `${partlySaved} pages cost some keys`)
})

/** The simplest correct table, for tests on a simulated disk: a map in memory that each flush writes to one file. */

import { decodeText, encodeText } from '@orbitkv/bytes'
import type { OpenTable } from '@orbitkv/engine'

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')
const bytesOf = (text: string): Uint8Array => Buffer.from(text, 'latin1')

export const fileTable: OpenTable = async ({ disk, directory }) => {
  const path = `${directory}/entries`
  const entries = new Map<string, string>()
  let sorted: string[] | undefined
  let diskBytes = 0
  let checkpoints = 0
  if (disk.exists(path)) {
    const file = disk.open(path, 'read')
    const bytes = new Uint8Array(file.size())
    diskBytes = file.read(bytes, 0, bytes.length, 0)
    file.close()
    for (const [key, value] of JSON.parse(decodeText(bytes))) entries.set(key, value)
  }
  const save = async (to: string): Promise<number> => {
    const bytes = encodeText(JSON.stringify([...entries]))
    if (disk.exists(to)) disk.remove(to)
    const file = disk.open(to, 'create')
    try {
      file.write(bytes, 0, bytes.length, 0)
      await file.sync()
    } finally {
      file.close()
    }
    return bytes.length
  }
  return {
    get(key, start, end) {
      const value = entries.get(textOf(key.subarray(start, end)))
      return value === undefined ? undefined : bytesOf(value)
    },
    cursor(range) {
      const [start, end] = [textOf(range.start), textOf(range.end)]
      sorted ??= [...entries.keys()].sort()
      const keys = sorted.filter((key) => key >= start && key < end)
      if (!range.reverse) keys.reverse()
      return {
        key: range.start,
        value: range.start,
        next() {
          const key = keys.pop()
          if (key !== undefined) Object.assign(this, { key: bytesOf(key), value: bytesOf(entries.get(key) as string) })
          return key !== undefined
        },
        close() {},
      }
    },
    write(batch) {
      sorted = undefined
      for (let i = 0; i < batch.count; i++) {
        const value = batch.value(i)
        if (value === undefined) entries.delete(textOf(batch.key(i)))
        else entries.set(textOf(batch.key(i)), textOf(value))
      }
    },
    async flush() {
      diskBytes = await save(`${path}.new`)
      disk.rename(`${path}.new`, path)
      await disk.syncDirectory(directory)
    },
    async checkpoint() {
      const copy = `${path}.${++checkpoints}`
      const files = [{ name: 'entries', path: copy, bytes: await save(copy), immutable: false }]
      return { files, release: async () => disk.remove(copy) }
    },
    compact: async () => true,
    stats: () => ({ diskBytes, headroomBytes: diskBytes, memoryBytes: 0, details: {} }),
    async close() {},
  }
}

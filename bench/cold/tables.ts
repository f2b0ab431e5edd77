/**
 * `lsm_tree` beside RocksDB alone, with the same memtables and cache: the bytes written under steady overwrites, and the
 * reads of opening after a kill. Both are counts, which do not depend on a memory limit.
 */

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { MiB } from '@orbitkv/base'
import type { Findings, Limit } from '../harness/report.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type ColdOptions, type ColdParts, keyOf, valueBytes } from './data.ts'
import { evictFiles } from './limits.ts'
import type { Cost } from './tables-child.ts'

const part = 'tables'
const childFile = fileURLToPath(new URL('tables-child.ts', import.meta.url))
const contestants = ['RocksDB', 'lsm_tree', 'lsm_tree, no history']
/** The cost of opening depends on how full the memtable was, so it is averaged over kills at different moments. */
const kills = 4
const stepMs = 60 * 60_000
const columns = ['bytes written for each byte', 'reads to open', 'MB read to open'] as const

export const tableParts: ColdParts = { names: [part], run }

async function run({ keys, note }: ColdOptions): Promise<Partial<Findings>> {
  const bufferBytes = MiB * Math.max(16, Math.round((keys * valueBytes) / 32 / MiB))
  const rows: { name: string; values: number[] }[] = []
  for (const name of contestants) {
    rows.push({ name, values: await measure(name, keys, bufferBytes) })
    note(`${part}: ${JSON.stringify(rows.at(-1))}`)
  }
  const [theirs, ours] = rows.map(({ values }) => values)
  const limit = (index: number, bound: number): Limit => {
    const value = ours[index] / theirs[index]
    return { part, name: `lsm_tree: ${columns[index]}`, unit: 'x RocksDB', value, bound, isAtMost: true }
  }
  const title = `${keys} keys; two memtables and a block cache of ${bufferBytes / MiB} MiB each`
  return { limits: [limit(0, 1.3), limit(1, 2), limit(2, 2)], grids: [{ part, title, columns, rows }] }
}

/** Loads a store and overwrites it once, before the overwrites that are measured. Returns the values of `columns`. */
async function measure(name: string, keys: number, bufferBytes: number): Promise<number[]> {
  const folder = temporaryFolder('orbit-tables-')
  const start = (): StepChild => new StepChild(childFile, [name, join(folder.path, 'store'), String(bufferBytes)])
  let child = start()
  const overwrite = (count: number): Promise<Cost> => child.run<Cost>('overwrite', { keys, count }, stepMs)
  const kill = (): Promise<void> => {
    const ended = child.end()
    process.kill(child.pid, 'SIGKILL')
    return ended
  }
  try {
    await child.run('open')
    await child.run('load', keys, stepMs)
    await overwrite(keys)
    const { writtenBytes } = await overwrite(keys)
    const opening = { reads: 0, readBytes: 0 }
    for (let i = 0; i < kills; i++) {
      await overwrite(Math.round(((1 + i / kills) * bufferBytes) / valueBytes))
      await kill()
      await evictFiles(folder.path)
      child = start()
      const { reads, readBytes } = await child.run<Cost>('open', undefined, stepMs)
      opening.reads += reads / kills
      opening.readBytes += readBytes / kills
    }
    return [writtenBytes / (keys * (keyOf(0).length + valueBytes)), opening.reads, opening.readBytes / 1e6]
  } finally {
    await kill().catch(() => {})
    folder.remove()
  }
}

/** Runs the same load on every backend and on the bare RocksDB binding. Each has its own process, and they take turns. */

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { MiB } from '@orbitkv/base'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { folderDiskBytes } from '../harness/folders.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'

const childFile = fileURLToPath(new URL('child.ts', import.meta.url))
const raw = 'raw rocksdb'
const contestants = ['mmap', 'lsm_tree', 'rocksdb', 'btree', raw]
const sizes = { '1m': 1_000_000, '10m': 10_000_000 }
const longStepMs = 30 * 60_000

const rows = {
  insert: 'insert, keys/s',
  read: 'read, keys/s',
  scan: 'scan of 100, keys/s',
  overwrite: 'overwrite, keys/s',
  rank: 'rank at 1% of the keys, per s',
  memory: 'private memory, MiB',
  growth: 'memory growth during the second half of the inserts, B/key',
  index: 'indexes and filters after compaction, B/key',
  disk: 'disk after compaction, B/key',
}

export const backends: Bench = {
  name: 'backends',
  question: 'What does each storage backend cost, compared with RocksDB used directly?',
  parts: Object.keys(sizes),
  keysMin: 20_000,
  peers: contestants,
  async run(options) {
    const keys = options.keys ?? (options.quick ? 20_000 : undefined)
    const asked =
      keys === undefined
        ? Object.entries(sizes).filter(([part]) => isSelected(options, part))
        : [[`${keys} keys`, keys] as const]
    const found: Partial<Findings>[] = []
    for (const [part, count] of asked) found.push(await measure(part, count, options))
    const settings = {
      data: '16-byte keys in random order; 100-byte values that compress to about half',
      writes: 'batches of 1,000, logged and not synced; default history',
      'LSM trees': 'two memtables of 32 MiB, 64 MiB of block cache, LZ4; files are in the page cache',
    }
    return joinFindings([{ settings }, ...found])
  },
}

async function measure(part: string, keys: number, options: BenchOptions): Promise<Partial<Findings>> {
  const { rounds = 4, peers: names = contestants, note } = options
  const folder = temporaryFolder('orbit-backends-')
  const children = names.map((name, i) => {
    const path = join(folder.path, String(i))
    return { name, path, child: new StepChild(childFile, [name, path], ['--expose-gc']) }
  })
  const samples = new Samples()
  const add = (step: string, name: string, value: number): void => {
    samples.add(`${step} ${name}`, value)
    note(`${part}: ${step}, ${name}: ${value.toFixed(1)}`)
  }
  const inTurns = async (step: string, count: number, stored: number): Promise<void> => {
    for (const { name, child } of children) {
      if (step === 'rank' && name === raw) continue
      add(step, name, await child.run<number>(step, { count, stored }, longStepMs))
    }
  }
  const memory = async (): Promise<number[]> => {
    for (const { child } of children) await child.run('collect')
    return children.map(({ child }) => residentMemory(child.pid).anonymousBytes)
  }
  try {
    await memory()
    const slice = 1000 * Math.ceil(keys / (2000 * Math.ceil(rounds / 2)))
    const half = slice * Math.ceil(rounds / 2)
    let halfway: number[] = []
    for (let stored = 0; stored < 2 * half; stored += slice) {
      if (stored === half) halfway = await memory()
      await inTurns('insert', slice, stored)
    }
    const loaded = await memory()
    const count = Math.min(slice, 100_000)
    for (const step of ['read', 'scan', 'rank', 'overwrite']) {
      for (let round = 0; round < rounds; round++) await inTurns(step, step === 'rank' ? 1 : count, 2 * half)
    }
    const used = await memory()
    for (const [i, { name, path, child }] of children.entries()) {
      add('memory', name, used[i] / MiB)
      add('growth', name, (loaded[i] - halfway[i]) / half)
      await child.run('settle', undefined, longStepMs)
      add('index', name, (await child.run<number>('index', 2 * half)) / (2 * half))
      await child.run('close', undefined, longStepMs)
      add('disk', name, folderDiskBytes(path) / (2 * half))
    }
  } finally {
    await Promise.all(children.map(({ child }) => child.end()))
    folder.remove()
  }
  return findingsOf(part, names, samples)
}

function findingsOf(part: string, names: readonly string[], samples: Samples): Partial<Findings> {
  const targets = [
    { backend: 'lsm_tree', step: 'insert', target: 1.5 },
    { backend: 'lsm_tree', step: 'read', target: 1.5 },
    { backend: 'lsm_tree', step: 'overwrite', target: 0.8 },
    { backend: 'lsm_tree', step: 'disk', target: 0.67 },
    { backend: 'rocksdb', step: 'insert', target: 0.5 },
    { backend: 'rocksdb', step: 'read', target: 0.5 },
  ]
  const comparisons = targets
    .filter(({ backend }) => names.includes(backend) && names.includes(raw))
    .map(({ backend, step, target }) => {
      const [ours, theirs, lessIsBetter] = [`${step} ${backend}`, `${step} ${raw}`, step === 'disk']
      const unit = lessIsBetter ? 'B/key' : 'keys/s'
      return samples.compare({
        part,
        name: `${backend}: ${step}`,
        unit,
        lessIsBetter,
        other: raw,
        target,
        ours,
        theirs,
      })
    })
  const gridRows = Object.entries(rows).map(([step, name]) => ({
    name,
    values: names.map((one) => (samples.has(`${step} ${one}`) ? median(samples.of(`${step} ${one}`)) : undefined)),
  }))
  return { comparisons, grids: [{ part, title: `${part}, medians`, columns: names, rows: gridRows }] }
}

/**
 * Backup and restore of a 1 GB store. Each key is put seven times, and all versions stay in the log.
 *
 *   speed        a full backup to a folder on the same disk, against a sequential write and sync of as many bytes
 *   limited      puts during a full backup at the default rate limit, against the same puts without a backup
 *   incremental  bytes copied, divided by the bytes written since the previous backup
 *   restore      time per gigabyte, minus that of a plain file copy
 */

import { closeSync, fdatasyncSync, mkdirSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { BackupRepository, backUp, backupConfig, restore } from '@orbitkv/backup'
import { hasCode, MiB, Random } from '@orbitkv/base'
import { openObjects } from '@orbitkv/objects'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type Durability, open, type Store } from 'orbitkv'
import { filesIn } from '../harness/folders.ts'
import type { Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { Data } from './data.ts'
import { loadStore } from './load.ts'
import { type Part, type PartFindings, type PartOptions, timePerRun } from './part.ts'

const part = 'backup'
/** A million 8-byte keys with 100-byte values, each put this many times, make a gigabyte of log. */
const putsPerKey = 7
const targets = { speed: 0.6, limited: 0.8 }
const incrementalRatioMax = 1.05
const incrementalPuts = 1000
const restoreMsMax = 10_000
const limitBytesPerSecond = backupConfig.parse({}).bytesPerSecond
const writeBytes = 4 * MiB
const group = 100
/** The length of one write phase: long enough for a rate-limited backup to copy several chunks. */
const phaseMs = 2000
/** Extra rounds for the rate-limited comparison, because disk speed varies from second to second. */
const limitedPerRound = 3
const gigabyte = 1e9

export const backup: Part = { rounds: 3, quickRounds: 1, run }

const disk = realDisk()
const clock = realClock
const randomUint32 = realRandomUint32

async function run({ keys, rounds, folder }: PartOptions): Promise<PartFindings> {
  const data = new Data(keys)
  // Compaction is off, so that every put stays in the log.
  const store = await open(join(folder, 'store'), { durability: 'none', compaction: false })
  for (let version = 0; version < putsPerKey; version++) await loadStore(store, data, version)
  await store.flush()
  const samples = new Samples()
  const repositoryPath = join(folder, 'backups')
  let bytes = 0
  for (let round = 0; round < rounds; round++) {
    rmSync(repositoryPath, { recursive: true, force: true })
    const startMs = performance.now()
    const { manifest } = await backUp(store, { vault: await openRepository(repositoryPath), disk, clock, kind: 'full' })
    samples.add('backup', rateOf(manifest?.bytesCopied, startMs))
    bytes = manifest?.bytesCopied ?? 0
    samples.add('disk', writeBaseline(join(folder, 'plain'), bytes))
  }
  const limits = [
    await measureIncremental(store, data, repositoryPath),
    await measureRestore(folder, repositoryPath, keys),
  ]
  const durabilities: readonly Durability[] = ['none', 'always']
  for (let round = 0; round < limitedPerRound * rounds; round++) {
    for (const durability of durabilities) {
      const sides = round % 2 === 0 ? ['alone', 'beside'] : ['beside', 'alone']
      for (const side of sides) {
        const seed = 2 * round + durabilities.indexOf(durability)
        const write = (): Promise<number> => writeFor(phaseMs, { store, data, durability, seed })
        const perSecond = side === 'alone' ? await write() : await duringBackup(store, join(folder, 'limited'), write)
        samples.add(`${durability} ${side}`, perSecond)
      }
    }
  }
  await store.close()
  return {
    settings: {
      backup: `${(bytes / gigabyte).toFixed(2)} GB, each key put ${putsPerKey} times, compaction off; to a folder on the same disk, unencrypted; the baseline writes a file of the same size in chunks of ${writeBytes / MiB} MiB, then calls fdatasync once`,
      'limited backup': `${limitBytesPerSecond / MiB} MiB/s; write phases of ${phaseMs} ms, puts in groups of ${group}`,
    },
    comparisons: [
      samples.compare({
        part,
        name: 'full backup, against a sequential write',
        unit: 'MB/s',
        lessIsBetter: false,
        other: 'disk',
        ours: 'backup',
        theirs: 'disk',
        target: targets.speed,
      }),
      ...durabilities.map((durability) =>
        samples.compare({
          part,
          name: `put, durability ${durability}, during a rate-limited backup`,
          unit: 'puts/s',
          lessIsBetter: false,
          other: 'no backup',
          ours: `${durability} beside`,
          theirs: `${durability} alone`,
          target: targets.limited,
        }),
      ),
    ],
    limits,
  }
}

async function openRepository(folder: string): Promise<BackupRepository> {
  return new BackupRepository({
    objects: await openObjects(folder, { disk, clock, randomUint32 }),
    clock,
    randomUint32,
  })
}

/** Megabytes per second. */
function rateOf(bytes: number | undefined, startMs: number): number {
  return (bytes ?? 0) / 1000 / (performance.now() - startMs)
}

/** The baseline: megabytes per second for writing this many bytes to a file and syncing it. */
function writeBaseline(path: string, bytes: number): number {
  const random = new Random(1)
  const block = random.bytes(writeBytes)
  const startMs = performance.now()
  const file = openSync(path, 'w')
  try {
    for (let at = 0; at < bytes; at += writeBytes) writeSync(file, block, 0, Math.min(writeBytes, bytes - at))
    fdatasyncSync(file)
  } finally {
    closeSync(file)
  }
  const rate = rateOf(bytes, startMs)
  rmSync(path)
  return rate
}

async function measureIncremental(store: Store, data: Data, repositoryPath: string): Promise<Limit> {
  const before = store.stats().logBytes
  await timePerRun(incrementalPuts, group, (i) => store.put(data.key(i), data.value(i)))
  const written = store.stats().logBytes - before
  const vault = await openRepository(repositoryPath)
  const { manifest } = await backUp(store, { vault, disk, clock, kind: 'incremental' })
  return {
    part,
    name: `incremental backup after ${incrementalPuts} puts, bytes copied / bytes written`,
    unit: 'ratio',
    value: (manifest?.bytesCopied ?? Number.NaN) / written,
    bound: incrementalRatioMax,
    isAtMost: true,
  }
}

async function measureRestore(folder: string, repositoryPath: string, keys: number): Promise<Limit> {
  const copyStartMs = performance.now()
  const copied = copyBaseline(repositoryPath, join(folder, 'copied'))
  const copyMs = performance.now() - copyStartMs
  const path = join(folder, 'restored')
  const startMs = performance.now()
  const { bytes } = await restore({ vault: await openRepository(repositoryPath), disk, clock, randomUint32, path })
  const restoreMs = performance.now() - startMs
  const restored = await open(path)
  const { keysLive } = restored.stats()
  await restored.close()
  rmSync(path, { recursive: true })
  if (keysLive !== keys) throw new Error(`${keysLive} of ${keys} keys were restored`)
  return {
    part,
    name: `restore time per GB, minus a plain file copy (${((copyMs * gigabyte) / copied / 1000).toFixed(1)} s)`,
    unit: 'ms',
    value: Math.max(0, ((restoreMs - copyMs) * gigabyte) / bytes),
    bound: restoreMsMax,
    isAtMost: true,
  }
}

/** Copies all files of a folder, synced; returns their bytes. */
function copyBaseline(from: string, to: string): number {
  mkdirSync(to)
  let copied = 0
  for (const [i, path] of filesIn(from).entries()) {
    const bytes = readFileSync(path)
    const file = openSync(join(to, String(i)), 'w')
    try {
      writeSync(file, bytes)
      fdatasyncSync(file)
    } finally {
      closeSync(file)
    }
    copied += bytes.length
  }
  rmSync(to, { recursive: true })
  return copied
}

interface Writing {
  readonly store: Store
  readonly data: Data
  readonly durability: Durability
  readonly seed: number
}

/** Puts in concurrently awaited groups for about `ms`. Returns puts per second. */
async function writeFor(ms: number, { store, data, durability, seed }: Writing): Promise<number> {
  const random = new Random(seed)
  const startMs = performance.now()
  let puts = 0
  while (performance.now() - startMs < ms) {
    await timePerRun(group, group, () => {
      const index = random.below(data.count)
      return store.put(data.key(index), data.value(index + seed), { durability })
    })
    puts += group
    // Yield to the event loop, as a server would.
    if (puts % (10 * group) === 0) await new Promise((resolve) => setImmediate(resolve))
  }
  return (puts * 1000) / (performance.now() - startMs)
}

/** Writes during a rate-limited full backup, then stops the backup. */
async function duringBackup(store: Store, repositoryPath: string, write: () => Promise<number>): Promise<number> {
  const stop = new AbortController()
  const { signal } = stop
  let copied = 0
  const running = backUp(store, {
    vault: await openRepository(repositoryPath),
    disk,
    clock,
    kind: 'full',
    bytesPerSecond: limitBytesPerSecond,
    signal,
    progress: (done) => {
      copied = done
    },
  })
  const ended = running.then(
    () => 'ended',
    (error: unknown) => {
      if (!hasCode(error, 'backup.stopped')) throw error
      return 'stopped'
    },
  )
  const perSecond = await write()
  stop.abort()
  await ended
  rmSync(repositoryPath, { recursive: true, force: true })
  if (copied === 0) throw new Error('the backup copied nothing during the puts')
  return perSecond
}

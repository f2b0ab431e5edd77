/**
 * The parts `memory`, `reopen`, `overwrites` and `cold`. Each runs OrbitKV alone in a child process (solo-child.ts) and
 * checks the results against limits.
 */

import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { filesIn, folderDiskBytes } from '../harness/folders.ts'
import { makeMemoryGroup } from '../harness/memory-group.ts'
import { StepChild } from '../harness/steps.ts'
import { type TemporaryFolder, temporaryFolder } from '../harness/temporary-folder.ts'
import { PartFindings } from './findings.ts'
import { buildProgram } from './peers.ts'

const childFile = fileURLToPath(new URL('solo-child.ts', import.meta.url))
const stepDeadlineMs = 20 * 60_000
/** A process that is short of memory may thrash. This deadline ends it, and the part with it. */
const coldDeadlineMs = 60_000
/** The system samples memory use twice a second, and the first accesses after each sample are slow. */
const touchingSeconds = 10
/** No history: every version but the newest may be dropped. */
const withoutHistory = { durability: 'none', historyMs: 0, historyVersionsMax: 0 } as const

interface State {
  readonly indexBytes: number
  readonly logBytes: number
  readonly versionsRetained: number
  readonly details: Readonly<Record<string, string | number | boolean>>
}
interface Filled {
  readonly seconds: number
  readonly longestMs: number
  readonly withoutGcMs: number
  readonly gcMs: number
  /** The longest time that a batch took to be acknowledged. */
  readonly longestCommitMs: number
  readonly diskBytesPeak: number
  /** The peak ratio of disk usage to live and retained bytes. An overwritten record is 24 bytes longer. */
  readonly spaceRatioPeak: number
  readonly writtenBytes: number
}

export interface SoloOptions {
  readonly keys: number
  readonly note: (text: string) => void
}

class Solo {
  readonly #folder: TemporaryFolder = temporaryFolder('orbit-bench-')
  #child: StepChild

  constructor() {
    this.#child = new StepChild(childFile, [])
  }

  get pid(): number {
    return this.#child.pid
  }

  get store(): string {
    return join(this.#folder.path, 'store')
  }

  run<Result>(step: string, argument?: unknown, deadlineMs = stepDeadlineMs): Promise<Result> {
    return this.#child.run<Result>(step, argument, deadlineMs)
  }

  open(options: object, deadlineMs = stepDeadlineMs): Promise<State & { seconds: number }> {
    return this.run('open', { path: this.store, options }, deadlineMs)
  }

  /** Kills the process without closing the store, and starts another. */
  async kill(): Promise<void> {
    process.kill(this.pid, 'SIGKILL')
    await this.#child.end()
    this.#child = new StepChild(childFile, [])
  }

  async restart(): Promise<void> {
    await this.run('close')
    await this.#child.end()
    this.#child = new StepChild(childFile, [])
  }

  async end(): Promise<void> {
    await this.#child.end()
    this.#folder.remove()
  }
}

async function withSolo(
  part: string,
  use: (solo: Solo, findings: PartFindings) => Promise<void>,
): Promise<PartFindings> {
  const findings = new PartFindings(part)
  const solo = new Solo()
  try {
    await use(solo, findings)
  } finally {
    await solo.end()
  }
  return findings
}

/** Index bytes per key, sampled between n and 2n keys, and the overhead of versions and growth. */
export function runMemory({ keys, note }: SoloOptions): Promise<PartFindings> {
  return withSolo('memory', async (solo, findings) => {
    note(`memory: growing from ${keys} to ${2 * keys} keys`)
    await solo.open(withoutHistory)
    const every = Math.max(1000, Math.round(keys / 50))
    const index = { from: 0, to: 2 * keys, every, watchFrom: keys }
    const { peak, peakAtKeys, end } = await solo.run<{ peak: number; peakAtKeys: number; end: number }>(
      'growIndex',
      index,
    )
    findings.limit({
      name: `peak index size, at ${peakAtKeys.toLocaleString('en-US')} keys, history off`,
      unit: 'B/key',
      value: peak,
      bound: 56,
      isAtMost: true,
    })
    await solo.restart()
    await solo.open({ durability: 'none' })
    const before = await solo.run<State>('state')
    await solo.run<Filled>('fill', { from: 0, to: every * 10, valueBytes: 100, version: 1 })
    const after = await solo.run<State>('state')
    const versions = after.versionsRetained - before.versionsRetained
    findings.grid(
      'Index size',
      ['bytes'],
      [
        { name: `per key, at ${(2 * keys).toLocaleString('en-US')} keys`, values: [end] },
        { name: 'per key, peak minus final', values: [peak - end] },
        {
          name: 'per retained old version',
          values: [versions === 0 ? undefined : (after.indexBytes - before.indexBytes) / versions],
        },
      ],
    )
  })
}

export function runReopen({ keys, note }: SoloOptions): Promise<PartFindings> {
  return withSolo('reopen', async (solo, findings) => {
    note(`reopen: loading ${keys} keys`)
    await solo.open({ durability: 'none' })
    await solo.run<Filled>('fill', { from: 0, to: keys, valueBytes: 100, version: 0 })
    await solo.restart()
    const checkpoints = filesIn(solo.store).filter((path) => /checkpoint/.test(path))
    const name = `${keys.toLocaleString('en-US')} keys of 100 B, cold`
    const withName = `${name}, with a checkpoint and later writes`
    if (checkpoints.length === 0) {
      findings.limit({
        name: withName,
        unit: 's',
        bound: 1,
        isAtMost: true,
        why: 'the engine wrote no checkpoint',
      })
    } else {
      note('reopen: writing after the checkpoint, then killing the process')
      await solo.open({ durability: 'none' })
      const tail = await solo.run<Filled>('fill', { from: 0, to: Math.round(keys / 10), valueBytes: 100, version: 1 })
      await solo.kill()
      dropFromCache(solo.store)
      const { seconds } = await solo.open({ durability: 'none' })
      const bound = 1 + tail.writtenBytes / 1e8
      findings.limit({ name: withName, unit: 's', value: seconds, bound, isAtMost: true })
      await solo.restart()
      for (const path of filesIn(solo.store)) if (/checkpoint/.test(path)) rmSync(path)
    }
    dropFromCache(solo.store)
    note('reopen: with a cold cache')
    const { seconds } = await solo.open({ durability: 'none' })
    findings.limit({ name: `${name}, without a checkpoint`, unit: 's', value: seconds, bound: 15, isAtMost: true })
    await solo.restart()
    const warm = await solo.open({ durability: 'none' })
    findings.grid(
      'Time to reopen',
      ['s'],
      [
        { name: 'cold, without a checkpoint', values: [seconds] },
        { name: 'warm, after a clean close', values: [warm.seconds] },
      ],
    )
  })
}

/** Evicts a folder's files from the page cache. */
function dropFromCache(folder: string): void {
  const program = buildProgram('disk')
  if ('missing' in program) throw new Error(`cannot evict files from the page cache: ${program.missing}`)
  execFileSync(program.path, ['drop', ...filesIn(folder)], { stdio: ['ignore', 'ignore', 'inherit'] })
}

/** Overwrites each key once on average, at random, with background compaction running. */
export function runOverwrites({ keys, note }: SoloOptions): Promise<PartFindings> {
  return withSolo('overwrites', async (solo, findings) => {
    const valueBytes = 100
    note(`overwrites: loading ${keys} keys`)
    await solo.open(withoutHistory)
    const inserted = await solo.run<Filled>('fill', { from: 0, to: keys, valueBytes, version: 0 })
    const { logBytes: liveBytes } = await solo.run<State>('state')
    note('overwrites: overwriting')
    const over = await solo.run<Filled>('fill', { from: 0, to: keys, valueBytes, version: 1, atRandom: true })
    const state = await solo.run<State>('state')
    const rate = inserted.seconds / over.seconds
    // Close the store first, so that the control process can use as much memory.
    await solo.restart()
    note('overwrites: control run without a store')
    const touchedMs = await solo.run<number>('touch', { bytes: over.diskBytesPeak, seconds: touchingSeconds })
    const amplification = over.writtenBytes / (keys * (8 + valueBytes))
    const bounds = [
      { name: 'overwrite rate / insert rate', unit: 'ratio', value: rate, bound: 0.5, isAtMost: false },
      {
        name: 'peak disk usage / live and retained bytes',
        unit: 'ratio',
        value: over.spaceRatioPeak,
        bound: 1.5,
        isAtMost: true,
      },
      { name: 'write amplification', unit: 'ratio', value: amplification, bound: 3, isAtMost: true },
      { name: 'longest stall excluding GC', unit: 'ms', value: over.withoutGcMs, bound: 10, isAtMost: true },
    ]
    for (const limit of bounds) findings.limit(limit)
    findings.grid(
      `${keys.toLocaleString('en-US')} random overwrites of as many keys, with ${state.details.compactions} background compactions`,
      ['insert', 'overwrite'],
      [
        { name: 'records/s', values: [keys / inserted.seconds, keys / over.seconds] },
        { name: 'longest stall excluding GC, ms', values: [inserted.withoutGcMs, over.withoutGcMs] },
        { name: 'longest stall of a control without a store, ms', values: [undefined, touchedMs] },
        { name: 'longest stall, ms', values: [inserted.longestMs, over.longestMs] },
        { name: 'most GC time in one stall, ms', values: [inserted.gcMs, over.gcMs] },
        {
          name: 'longest time to acknowledge 1,000 records, ms',
          values: [inserted.longestCommitMs, over.longestCommitMs],
        },
        { name: 'peak disk usage, MiB', values: [inserted.diskBytesPeak / 2 ** 20, over.diskBytesPeak / 2 ** 20] },
        { name: 'peak disk usage / initial live bytes', values: [undefined, over.diskBytesPeak / liveBytes] },
        {
          name: 'write amplification',
          values: [inserted.writtenBytes / (keys * (8 + valueBytes)), amplification],
        },
      ],
    )
  })
}

interface ColdReads {
  readonly median: number
  readonly p99: number
  readonly perSecond: number
  readonly stallMs: number
  readonly gcMs: number
}

/** Reads a data set four times as large as the process's cgroup memory limit. */
export function runCold({ keys, note }: SoloOptions): Promise<PartFindings> {
  return withSolo('cold', async (solo, findings) => {
    const valueBytes = 1024
    const targets = {
      latency: { name: 'getAsync latency / raw disk read latency', unit: 'ratio', bound: 3, isAtMost: true },
      stall: { name: 'longest stall excluding GC', unit: 'ms', bound: 10, isAtMost: true },
    }
    note(`cold: loading ${keys} keys of ${valueBytes} B`)
    await solo.open(withoutHistory)
    await solo.run<Filled>('fill', { from: 0, to: keys, valueBytes, version: 0 })
    await solo.restart()
    const dataBytes = folderDiskBytes(solo.store)
    const group = makeMemoryGroup(Math.round(dataBytes / 4))
    const disk = buildProgram('disk')
    const problem = 'problem' in group ? group.problem : 'missing' in disk ? disk.missing : undefined
    if (problem !== undefined || 'problem' in group || 'missing' in disk) {
      const why = problem ?? ''
      for (const target of Object.values(targets)) findings.limit({ ...target, why })
      return
    }
    const limitBytes = Math.round(dataBytes / 4)
    try {
      group.add(solo.pid)
      dropFromCache(solo.store)
      note(
        `cold: reading ${Math.round(dataBytes / 2 ** 20)} MiB with a memory limit of ${Math.round(limitBytes / 2 ** 20)} MiB`,
      )
      const opened = await solo.open(withoutHistory, coldDeadlineMs)
      let seed = 11
      const read = (concurrency: number) =>
        solo.run<ColdReads>('readCold', { keys, valueBytes, reads: 4096, concurrency, seed: ++seed }, coldDeadlineMs)
      await read(1)
      const largest = filesIn(solo.store)
        .filter((path) => path.includes('log-'))
        .sort()[0]
      const raw = execFileSync(disk.path, ['read', '2000', '42', largest], { encoding: 'utf8' })
      const [rawMedian = 0, rawP99 = 0] = raw.trim().split(' ').map(Number)
      const alone = await read(1)
      const concurrent = await read(32)
      findings.limit({ ...targets.latency, value: alone.median / rawMedian })
      findings.limit({ ...targets.stall, value: Math.max(alone.stallMs, concurrent.stallMs) })
      findings.grid(
        `${Math.round(dataBytes / 2 ** 20)} MiB of data, with memory limited to a quarter of that`,
        ['raw disk read, 4 KiB', 'getAsync, one at a time', 'getAsync, 32 at a time'],
        [
          { name: 'median, µs', values: [rawMedian, alone.median, concurrent.median].map((one) => one / 1000) },
          { name: 'p99, µs', values: [rawP99, alone.p99, concurrent.p99].map((one) => one / 1000) },
          { name: 'reads/s', values: [undefined, alone.perSecond, concurrent.perSecond] },
          { name: 'longest stall excluding GC, ms', values: [undefined, alone.stallMs, concurrent.stallMs] },
          { name: 'open, s', values: [undefined, opened.seconds, undefined] },
        ],
      )
    } catch (error) {
      const { message } = error as Error
      if (!/SIGKILL|took longer/.test(message)) throw error
      const why = `${message}, ${Math.round(dataBytes / 2 ** 20)} MiB of data with ${Math.round(limitBytes / 2 ** 20)} MiB of memory`
      for (const target of Object.values(targets)) findings.limit({ ...target, why })
    } finally {
      await solo.end()
      group.remove()
    }
  })
}

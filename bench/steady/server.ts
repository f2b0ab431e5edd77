/** The parts of the steady benchmark that run one server. */

import { totalmem } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { condaProgram } from '../../tools/conda.mjs'
import { diskBytesRead, makeColdGroup } from '../cold/limits.ts'
import { folderDiskBytes } from '../harness/folders.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { type RunningServer, type ServerOptions, startServer } from '../redis/servers.ts'
import { fill, keyOf, kinds, type Target } from './load.ts'
import {
  fillRounds,
  floorOf,
  goalsMs,
  gridsOf,
  highestRate,
  type Latency,
  latencyOf,
  limitsOf,
  measure,
  type Part,
  type Trial,
  warmUpSeconds,
} from './trial.ts'

interface Filled extends Target {
  readonly server: RunningServer
  readonly client: Redis
  /** The most that its files have taken so far. */
  diskBytesMax(): number
}

/** The floor, and the multiple of its latency that is allowed at each percentile. */
interface Bar {
  readonly floor: Latency
  readonly factors: Readonly<Record<number, number>>
}

const pollMs = 500
const expiriesSetPerSecondMin = 10_000
/** 3,000 operations and 125 MB a second. The kernel limits reads and writes separately, so each has a part. */
const cloudVolume = { riops: 750, wiops: 2250, rbps: 45e6, wbps: 80e6 }
/** A key, its value and a record's header. */
const recordBytes = 1082

export const mmap: Part = async (trial) => {
  const floor = await floorOf(trial, 1)
  return report(trial, await filledServer(trial), { floor, factors: { 99: 4, 99.9: 5 } })
}

export const valkey: Part = async (trial) => {
  const peer = condaProgram('valkey-server')
  if (peer === undefined) return { settings: { valkey: 'skipped: valkey-server is not installed' } }
  return report(trial, await filledServer(trial, { peer }))
}

/** It runs at half the rate. */
export const lsmTree: Part = async (whole) => {
  const floor = await floorOf(whole, 1)
  const trial = { ...whole, perSecond: whole.perSecond / 2 }
  const filled = await filledServer(trial, { variables: { ORBIT_PERSISTENCE_BACKEND: 'lsm_tree' } })
  const findings = await report(trial, filled, { floor, factors: { 99: 10 } })
  const rates = await highestRate(trial, async (slower) => {
    const latency = latencyOf(await measure(slower, filled))
    return kinds.every((kind) => latency(kind, 99) <= goalsMs[kind][99])
  })
  return joinFindings([findings, { grids: [rates] }])
}

/** The backup goes to the store's own disk. */
export const backup: Part = async (trial) => {
  const floor = await floorOf(trial, 1)
  const filled = await filledServer(trial, { variables: { ORBIT_BACKUP_TARGET: `${trial.folder}/backups` } })
  const ask = async (...words: string[]) => JSON.parse(String(await filled.client.call('ORBIT.BACKUP', ...words)))
  return report(trial, filled, { floor, factors: { 99: 6 } }, async () => {
    for (let job = await ask('START', 'FULL'); job.state !== 'done'; job = await ask('STATUS')) {
      if (job.state === 'failed') throw new Error(job.message)
      await sleep(pollMs)
    }
  })
}

/** The least used third of the keys expires at one instant. The measurement ends when the last has been deleted. */
export const expiry: Part = async (trial) => {
  const floor = await floorOf(trial, 1)
  const filled = await filledServer(trial)
  const { client, keys } = filled
  const startsAt = Date.now() + 1000 + (1000 * keys) / 3 / expiriesSetPerSecondMin
  const expiresAt = Math.round(startsAt + 1000 * warmUpSeconds(trial))
  for (let first = Math.ceil((2 * keys) / 3); first < keys; first += 1000) {
    const commands = Array.from({ length: 1000 }, (_, index) => ['pexpireat', keyOf(first + index), expiresAt])
    await client.pipeline(commands).exec()
  }
  if (Date.now() > startsAt) throw new Error('setting the expiry times took too long')
  await sleep(startsAt - Date.now())
  return report(trial, filled, { floor, factors: { 99: 6 } }, async () => {
    for (let before = 0, count = 0; count === 0 || count > before; await sleep(pollMs)) {
      before = count
      count = Number(/expired_keys:(\d+)/.exec(await client.info('stats'))?.[1])
    }
  })
}

/** The values average 12 KB, so there are a tenth as many keys, at half the rate. */
export const sizes: Part = async (whole) => {
  const trial = { ...whole, keys: Math.ceil(whole.keys / 10), perSecond: whole.perSecond / 2 }
  return report(trial, await filledServer(trial, {}, 'mixed'))
}

/** Raises the rate until a p99 exceeds its goal. */
export const rate: Part = async (trial) => {
  const { part } = trial
  const filled = await filledServer(trial)
  const rows = []
  let value = 0
  for (let perSecond = trial.perSecond / 2; ; perSecond += trial.perSecond / 2) {
    const latency = latencyOf(await measure({ ...trial, perSecond, seconds: Math.ceil(trial.seconds / 5) }, filled))
    rows.push({ name: `${perSecond}/s`, values: kinds.map((kind) => latency(kind, 99)) })
    if (kinds.some((kind) => latency(kind, 99) > goalsMs[kind][99])) break
    value = perSecond
  }
  return {
    limits: [{ part, name: 'highest rate', unit: '/s', value, bound: trial.perSecond, isAtMost: false }],
    grids: [{ part, title: 'p99 in ms', columns: kinds, rows }],
  }
}

/** The bound is that of docs/operating/monitoring.md. The history has a million versions. */
export const throttled: Part = async (trial) => {
  const group = makeColdGroup(totalmem(), trial.folder)
  trial.after(async () => group.remove())
  group.limitDisk(cloudVolume)
  const filled = await filledServer(trial, { group })
  const findings = await report(trial, filled)
  const bound = (4 * (trial.keys + 1_000_000) * recordBytes) / MiB + 2048
  const value = filled.diskBytesMax() / MiB
  return { ...findings, limits: [{ part: trial.part, name: 'disk use', unit: 'MiB', value, bound, isAtMost: true }] }
}

async function filledServer(
  { folder, keys, waits, note, after }: Trial,
  options: Pick<ServerOptions, 'peer' | 'variables' | 'group'> = {},
  sizes: Target['sizes'] = 'fixed',
): Promise<Filled> {
  const server = await startServer(options.peer ? 'redis' : 'orbit', {
    ...options,
    variables: { ...waits.env, ...options.variables },
    folder,
    durable: true,
    isProbed: false,
  })
  const client = new Redis(server.port, '127.0.0.1')
  let diskBytesMax = 0
  const sampler = setInterval(() => {
    diskBytesMax = Math.max(diskBytesMax, folderDiskBytes(options.peer ? folder : `${folder}/data`))
  }, 4 * pollMs)
  after(() => {
    clearInterval(sampler)
    client.disconnect()
    return server.stop()
  })
  const filled = { server, client, ports: [server.port], keys, sizes, diskBytesMax: () => diskBytesMax }
  note('filling')
  await fill(filled, fillRounds)
  note('measuring')
  return filled
}

async function report(
  trial: Trial,
  filled: Filled,
  bar?: Bar,
  during?: () => Promise<void>,
): Promise<Partial<Findings>> {
  const { part } = trial
  const { pid } = filled.server
  const seconds = await measure(trial, filled, during)
  const bytes = {
    'private memory': residentMemory(pid).anonymousBytes,
    'resident memory': residentMemory(pid).allBytes,
    'read from the disk': diskBytesRead(pid),
    'most disk space': filled.diskBytesMax(),
  }
  const rows = Object.entries(bytes).map(([name, count]) => ({ name, values: [count / MiB] }))
  return {
    limits: Object.entries(bar?.factors ?? {}).flatMap(([percent, factor]) =>
      limitsOf(part, latencyOf(seconds), bar!.floor, factor, Number(percent)),
    ),
    grids: [
      { part, title: 'Resources, fill included', columns: ['MiB'], rows },
      ...gridsOf(part, seconds, bar?.floor),
      trial.waits.grid(part),
    ],
  }
}

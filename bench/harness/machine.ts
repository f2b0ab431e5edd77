/** Describes the machine that a benchmark ran on. */

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import os from 'node:os'

export interface Machine {
  readonly cpu: string
  readonly memory: string
  readonly kernel: string
  readonly node: string
  /** File system and device that hold the folder for temporary files. */
  readonly disk: string
  /** The load average. Above about 0.3, other processes were competing for the cores. */
  readonly load: string
  /** The share of the run's CPU time that the hypervisor gave to other machines. Above 10% or so, latencies are the host's. */
  readonly steal: string
}

const ticksAtStart = cpuTicks()

export function describeMachine(): Machine {
  const cores = os.cpus()
  return {
    cpu: `${cores[0]?.model.trim() ?? 'unknown'}, ${cores.length} cores`,
    memory: `${Math.round(os.totalmem() / 2 ** 30)} GiB`,
    kernel: `${os.type()} ${os.release()}`,
    node: `${process.versions.node} (V8 ${process.versions.v8})`,
    disk: describeDisk(os.tmpdir()),
    load: os
      .loadavg()
      .map((load) => load.toFixed(2))
      .join(' '),
    steal: describeSteal(),
  }
}

function describeSteal(): string {
  const ticks = cpuTicks().map((count, index) => count - ticksAtStart[index])
  const total = ticks.reduce((sum, count) => sum + count, 0)
  return total > 0 ? `${Math.round((100 * ticks[7]) / total)}%` : 'unknown'
}

/** The first eight counters of /proc/stat, of which steal is the last. */
function cpuTicks(): number[] {
  return readIfExists('/proc/stat').split(/\s+/).slice(1, 9).map(Number)
}

function describeDisk(folder: string): string {
  const [, line = ''] = outputOf('df', ['-PT', folder]).split('\n')
  const [device = 'unknown', fileSystem = 'unknown'] = line.trim().split(/\s+/)
  const queue = `/sys/block/${device.replace(/^\/dev\//, '').replace(/\d+$/, '')}/queue`
  const cache = readIfExists(`${queue}/write_cache`)
  return `${fileSystem} on ${device}${cache === '' ? '' : `, ${cache}`}`
}

/** The command's output, or an empty string if it fails. */
export function outputOf(command: string, args: readonly string[], env: NodeJS.ProcessEnv = process.env): string {
  try {
    return execFileSync(command, args, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim()
  } catch {
    return ''
  }
}

function readIfExists(path: string): string {
  try {
    return readFileSync(path, 'utf8').trim()
  } catch {
    return ''
  }
}

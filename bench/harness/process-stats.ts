/** CPU time and memory of a process, from /proc. */

import { readFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { outputOf } from './machine.ts'

/** Clock ticks per second, the kernel's unit of CPU time. */
const ticksPerSecond = Number(outputOf('getconf', ['CLK_TCK'])) || 100

/** User and system CPU seconds of all threads of a process, including its children that have exited. */
export function cpuSeconds(pid: number): number {
  const text = readFileSync(`/proc/${pid}/stat`, 'utf8')
  // The name, in parentheses, may contain spaces. Fields 14 to 17 are the 12th to 15th after it.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  return fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0) / ticksPerSecond
}

export interface ResidentMemory {
  readonly allBytes: number
  /** Anonymous memory, as opposed to file-backed pages. */
  readonly anonymousBytes: number
  /** The most that `allBytes` has been. */
  readonly peakBytes: number
}

export function residentMemory(pid: number): ResidentMemory {
  const text = readFileSync(`/proc/${pid}/status`, 'utf8')
  const bytesOf = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(text)?.[1] ?? 0) * 1024
  return { allBytes: bytesOf('VmRSS'), anonymousBytes: bytesOf('RssAnon'), peakBytes: bytesOf('VmHWM') }
}

/** The time for which all cores of the machine have worked. */
export function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0)
}

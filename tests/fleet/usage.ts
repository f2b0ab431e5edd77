/** What a fleet's processes use, from Linux's /proc. A node's figures leave out the processes that run its actors. */

import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import type { Fleet } from './fleet.ts'

export function rounded(number: number): number {
  return Number(number.toPrecision(3))
}

/** Measures from its creation. It misses the processes that have exited by the time of a reading. */
export class Meter {
  readonly #cpuMsBefore: ReadonlyMap<number, number>
  readonly #startedMs: number

  constructor({ running, etcd }: Fleet) {
    this.#cpuMsBefore = new Map([...running, ...(etcd ? [etcd] : [])].map(({ pid }) => [pid, cpuMsOf(pid)]))
    this.#startedMs = performance.now()
  }

  /** `cpuMs` is that of all nodes. `privateMiB` and `sockets` are the mean of a node. */
  read({ running, etcd }: Fleet) {
    const seconds = (performance.now() - this.#startedMs) / 1000
    const usedMs = (pid: number): number => Math.max(0, cpuMsOf(pid) - (this.#cpuMsBefore.get(pid) ?? 0))
    const sum = (of: (pid: number) => number): number => running.reduce((total, { pid }) => total + of(pid), 0)
    const cpuMs = sum(usedMs)
    return {
      seconds: rounded(seconds),
      cpuMs: Math.round(cpuMs),
      cpuMsPerNodeSecond: rounded(cpuMs / running.length / seconds),
      etcdCpuMsPerSecond: etcd && rounded(usedMs(etcd.pid) / seconds),
      privateMiB: rounded(sum(privateMiBOf) / running.length),
      sockets: rounded(sum(socketsOf) / running.length),
    }
  }
}

function cpuMsOf(pid: number): number {
  return sumOver(`/proc/${pid}/task`, (task) => Number.parseInt(readFileSync(`${task}/schedstat`, 'latin1'), 10) / 1e6)
}

function privateMiBOf(pid: number): number {
  return Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0) / 1024
}

/** The standard streams are sockets only because this process reads them. */
function socketsOf(pid: number): number {
  return sumOver(`/proc/${pid}/fd`, (path) =>
    Number(!/\/[012]$/.test(path) && readlinkSync(path).startsWith('socket:')),
  )
}

function sumOver(directory: string, read: (path: string) => number): number {
  let sum = 0
  for (const name of readdirSync(directory)) {
    try {
      sum += read(`${directory}/${name}`)
    } catch {
      // The thread has ended, or the descriptor was closed, since the listing.
    }
  }
  return sum
}

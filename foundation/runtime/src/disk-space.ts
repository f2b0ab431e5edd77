/** Converts the answer of statfs(2) to bytes. */

import type { StatsFs } from 'node:fs'

export interface DiskSpace {
  /** What any files take. */
  readonly usedBytes: number
  /** What an ordinary user may still take. */
  readonly freeBytes: number
}

/** Linux counts blocks in `f_frsize`. `f_bsize` is the best size of a transfer, which on virtiofs is 256 times as large. */
export function diskSpace(path: string, stats: StatsFs & { readonly frsize?: number }): DiskSpace {
  const blockBytes = stats.frsize || blockBytesOnOldNode(path, stats)
  return { usedBytes: (stats.blocks - stats.bfree) * blockBytes, freeBytes: stats.bavail * blockBytes }
}

const usualBlockBytes = 4096
const statMsMax = 2000
/** By the type of file system and its `f_bsize`. */
const knownBlockBytes = new Map<string, number>()

/** Older versions of Node leave `f_frsize` out. Where it may differ, the program `stat` is asked for it once. */
function blockBytesOnOldNode(path: string, { type, bsize }: StatsFs): number {
  if (process.platform !== 'linux' || bsize <= usualBlockBytes) return bsize
  const kind = `${type} ${bsize}`
  const bytes = knownBlockBytes.get(kind) ?? (askStat(path) || bsize)
  knownBlockBytes.set(kind, bytes)
  return bytes
}

/** 0 or NaN if there is no answer. */
function askStat(path: string): number {
  try {
    const { execFileSync } = process.getBuiltinModule('node:child_process')
    return Number(execFileSync('stat', ['-f', '-c', '%S', '--', path], { stdio: 'pipe', timeout: statMsMax }))
  } catch {
    return 0
  }
}

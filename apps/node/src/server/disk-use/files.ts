/** Counts a store's files by kind, off the event loop. */

import { readdir, stat } from 'node:fs/promises'
import { dataDirectoryNames, fileKindOf } from '@orbitkv/log/layout'

export interface FileGroup {
  readonly kind: string
  readonly count: number
  readonly bytes: number
}

/** The size of more files than this is estimated from evenly spaced ones. */
const samplesMax = 256

/** A kind may appear once for each directory. */
export async function surveyFiles(store: string): Promise<FileGroup[]> {
  const groups: FileGroup[] = []
  for (const directory of dataDirectoryNames) {
    const all = (await readdir(`${store}/${directory}`).catch(unlessMissing)) ?? []
    for (const [kind, names] of Map.groupBy(all, (name) => fileKindOf(directory, name))) {
      const samples = names.filter((_, index) => index % Math.ceil(names.length / samplesMax) === 0)
      let bytes = 0
      for (const name of samples) bytes += (await stat(`${store}/${directory}/${name}`).catch(unlessMissing))?.size ?? 0
      groups.push({ kind, count: names.length, bytes: Math.round((bytes * names.length) / samples.length) })
    }
  }
  return groups
}

/** Returns one group for each kind, the largest first. */
export function mergeFiles(groups: readonly FileGroup[]): FileGroup[] {
  const byKind = Map.groupBy(groups, ({ kind }) => kind)
  const add = (a: FileGroup, b: FileGroup): FileGroup => ({ ...a, count: a.count + b.count, bytes: a.bytes + b.bytes })
  return Array.from(byKind.values(), (parts) => parts.reduce(add)).sort((a, b) => b.bytes - a.bytes)
}

/** No backend has every directory, and compaction removes files at any time. */
function unlessMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
}

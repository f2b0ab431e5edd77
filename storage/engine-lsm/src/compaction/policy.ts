/**
 * Chooses the next compaction, and applies its result to the list of runs. Pure. Design: docs/decisions/table-backends.md
 *
 * Invariant: of two entries with the same key, the newer one is in an earlier run.
 */

import { assert, countWhile } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import type { FileMeta, Run } from '../manifest.ts'
import type { Tuning } from '../tuning.ts'

export interface Job {
  /** Runs or parts of runs, newest first. */
  readonly inputs: readonly Run[]
  readonly level: number
}

type Weigh = (files: readonly FileMeta[]) => number

/** A job takes up to this many adjacent files of a level, since it rewrites whole files below each end of its range. */
const filesPerJobMax = 4

export function pickJob(runs: readonly Run[], tuning: Tuning): Job | undefined {
  if (runs.length < 2) return undefined
  const all = filesOf(runs)
  const putBytes = bytesOf(all) / Math.max(1, sum(all.map(({ entries, tombstones }) => entries - tombstones)))
  // A tombstone is small, but compacting it frees the entry that it hides.
  const weigh: Weigh = (files) => bytesOf(files) + 2 * putBytes * sum(files.map(({ tombstones }) => tombstones))
  return tuning.strategy === 'leveled' ? pickLeveled(runs, tuning, weigh) : pickUniversal(runs, tuning, weigh)
}

/** Merges everything into one run without tombstones. */
export function fullJob(runs: readonly Run[], tuning: Tuning): Job | undefined {
  if (runs.length < 2 && filesOf(runs).every(({ tombstones }) => tombstones === 0)) return undefined
  return { inputs: runs, level: tuning.strategy === 'leveled' ? lastLevelOf(runs, tuning) : 0 }
}

function pickLeveled(runs: readonly Run[], tuning: Tuning, weigh: Weigh): Job | undefined {
  const young = runs.filter(({ level }) => level === 0)
  const levels = runs.slice(young.length)
  const lastLevel = lastLevelOf(runs, tuning)
  // Targets derive from the size of the last level, so that it holds most of the data at any size.
  const lastBytes = bytesOf(levels.find(({ level }) => level === lastLevel)?.files ?? [])
  const targetBytes = (level: number): number => lastBytes / tuning.ratio ** (lastLevel - level)
  let baseLevel = lastLevel
  while (baseLevel > 1 && targetBytes(baseLevel) > tuning.baseLevelBytes) baseLevel--

  const youngShare = weigh(filesOf(young)) / Math.max(1, bytesOf(filesOf(levels)))
  let bestScore = Math.max(runsToRewrite(young, tuning) / tuning.runsPerMerge, Math.min(1, 2 * youngShare))
  let best: Run | undefined
  for (const run of levels) {
    const score = run.level === lastLevel ? 0 : weigh(run.files) / Math.max(1, targetBytes(run.level))
    if (score > bestScore) [best, bestScore] = [run, score]
  }
  if (bestScore < 1) return undefined
  if (best === undefined) return mergeInto(runs, young, Math.min(baseLevel, levels[0]?.level ?? baseLevel))
  const below = runs.find(({ level }) => level === best.level + 1)?.files ?? []
  const choices = best.files.flatMap((file, index) => [[file], best.files.slice(index, index + filesPerJobMax)])
  const costs = choices.map((files) => bytesOf(overlapping(below, files)) / weigh(files))
  const cheapest = costs.reduce((found, cost, index) => (cost < costs[found]! ? index : found), 0)
  return mergeInto(runs, [{ level: best.level, files: choices[cheapest]! }], best.level + 1)
}

/**
 * Counts runs of level 0 by their share of files that overlap, and each as at least half. History fills half of a memtable
 * under overwrites, and would otherwise double how often the level below is rewritten.
 */
function runsToRewrite(young: readonly Run[], tuning: Tuning): number {
  if (young.length < tuning.runsPerMerge) return young.length
  const merged = partsOf({ inputs: young, level: 0 }, tuning).filter((part) => part.length > 1)
  const share = bytesOf(filesOf(merged.flat())) / bytesOf(filesOf(young))
  return Math.max(young.length / 2, Math.round(young.length * share))
}

function mergeInto(runs: readonly Run[], inputs: readonly Run[], level: number): Job {
  const files = overlapping(runs.find((run) => run.level === level)?.files ?? [], filesOf(inputs))
  return { inputs: files.length === 0 ? inputs : [...inputs, { level, files }], level }
}

function pickUniversal(runs: readonly Run[], tuning: Tuning, weigh: Weigh): Job | undefined {
  // These levels remain from the other strategy. Merge them once.
  const oldest = runs.at(-1)!
  if (oldest.level > 0 || weigh(filesOf(runs.slice(0, -1))) >= bytesOf(oldest.files)) return { inputs: runs, level: 0 }
  const sizes = runs.map(({ files }) => bytesOf(files))
  for (let first = 0; first < runs.length; first++) {
    let end = first + 1
    while (end < runs.length && sizes[end]! < tuning.ratio * sizes[first]!) end++
    if (end - first >= tuning.runsPerMerge) return { inputs: runs.slice(first, end), level: 0 }
  }
  const isBackedUp = runs.length >= tuning.runsMax - tuning.runsPerMerge
  return isBackedUp ? { inputs: runs.slice(0, tuning.runsPerMerge), level: 0 } : undefined
}

/**
 * Divides a job into parts that can be merged separately, in key order. A large file that overlaps no other is a part of
 * its own, so it need not be rewritten. Small files are merged with their neighbours, so that they do not accumulate.
 */
export function partsOf({ inputs }: Job, { keptBytesMin }: Tuning): Run[][] {
  const files = filesOf(inputs).sort((a, b) => compareKeys(a.smallest, b.smallest))
  const parts: Set<FileMeta>[] = []
  let largest: Uint8Array | undefined
  let wasAlone = true
  for (const [index, file] of files.entries()) {
    const next = files[index + 1]
    const isAlone =
      file.bytes >= keptBytesMin &&
      (largest === undefined || compareKeys(largest, file.smallest) < 0) &&
      (next === undefined || compareKeys(file.largest, next.smallest) < 0)
    if (isAlone || wasAlone) parts.push(new Set())
    parts.at(-1)!.add(file)
    wasAlone = isAlone
    if (largest === undefined || compareKeys(largest, file.largest) < 0) largest = file.largest
  }
  return parts.map((part) =>
    inputs
      .map(({ level, files }) => ({ level, files: files.filter((file) => part.has(file)) }))
      .filter(({ files }) => files.length > 0),
  )
}

/** Whether no older file can hold a key of the job, so that its tombstones hide nothing. */
export function isBottommost(runs: readonly Run[], { inputs }: Job): boolean {
  const files = filesOf(inputs)
  return runs.slice(indexOfRun(runs, inputs.at(-1)!) + 1).every((run) => overlapping(run.files, files).length === 0)
}

/** Replaces a job's inputs with its outputs. `runs` may have gained flushed runs since the job was picked. */
export function applyJob(runs: readonly Run[], { inputs, level }: Job, outputs: readonly FileMeta[]): Run[] {
  const removed = new Set(filesOf(inputs))
  assertKeepsOrder(runs, { inputs, level }, removed)
  const next = runs.map((run) => ({ level: run.level, files: run.files.filter((file) => !removed.has(file)) }))
  let target = level === 0 ? next[indexOfRun(runs, inputs[0]!)] : next.find((run) => run.level === level)
  if (target === undefined) {
    target = { level, files: [] }
    next.push(target)
  }
  target.level = level
  target.files = [...target.files, ...outputs].sort((a, b) => compareKeys(a.smallest, b.smallest))
  return next.filter(({ files }) => files.length > 0).sort((a, b) => a.level - b.level)
}

/** The outputs replace the inputs, so no other file with one of their keys may lie between the inputs. */
function assertKeepsOrder(runs: readonly Run[], { inputs, level }: Job, removed: ReadonlySet<FileMeta>): void {
  assert(filesOf(runs).filter((file) => removed.has(file)).length === removed.size, 'the inputs of a job are live')
  const last = Math.max(
    indexOfRun(runs, inputs.at(-1)!),
    runs.findLastIndex((run) => level > 0 && run.level <= level),
  )
  for (const { files } of runs.slice(indexOfRun(runs, inputs[0]!) + 1, last + 1)) {
    const isPassed = overlapping(files, [...removed]).some((file) => !removed.has(file))
    assert(!isPassed, "compaction preserves the order of a key's entries")
  }
}

export function filesOf(runs: readonly Run[]): FileMeta[] {
  return runs.flatMap(({ files }) => files)
}

export function bytesOf(files: readonly FileMeta[]): number {
  return sum(files.map(({ bytes }) => bytes))
}

/** The files of a run that overlap the key range spanned by other files. */
function overlapping(run: readonly FileMeta[], others: readonly FileMeta[]): readonly FileMeta[] {
  const smallest = others.map((file) => file.smallest).reduce((a, b) => (compareKeys(a, b) <= 0 ? a : b))
  const largest = others.map((file) => file.largest).reduce((a, b) => (compareKeys(a, b) >= 0 ? a : b))
  const start = countWhile(run.length, (index) => compareKeys(run[index]!.largest, smallest) < 0)
  const end = countWhile(run.length, (index) => compareKeys(run[index]!.smallest, largest) <= 0)
  return run.slice(start, end)
}

function indexOfRun(runs: readonly Run[], part: Run): number {
  return runs.findIndex(({ files }) => files.includes(part.files[0]!))
}

/** The setting may have been lowered since the files were written. */
function lastLevelOf(runs: readonly Run[], tuning: Tuning): number {
  return Math.max(tuning.lastLevel, runs.at(-1)?.level ?? 0)
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0)
}

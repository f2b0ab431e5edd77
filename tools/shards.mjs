// @ts-check
/**
 * Orders the test files, and divides them among machines, by the seconds that test-times.json records for each. A name that
 * ends in `+` has the time that the system tier spends on a file of the quick tier.
 */

import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readJson, root, ToolError } from './toolchain.mjs'

const timesPath = join(root, 'tools/test-times.json')
/** Faster files are not recorded. They, and new files, count as this long. */
const secondsMin = 2
/** @type {Readonly<Record<string, number>>} */
const recordedTimes = readJson(timesPath)

/** The seconds that a file takes beside three others on two cores, in the first tier that runs it. @param {string} file */
export function recordedSeconds(file) {
  return recordedTimes[file] ?? secondsMin / 2
}

/**
 * The files of one shard, in their given order. Each file, longest first, goes to the shard with the least work so far.
 * @param {readonly string[]} files
 * @param {string} shard such as `2/3`
 * @param {Readonly<Record<string, number>>} [times]
 */
export function shardOf(files, shard, times = recordedTimes) {
  const [index = 0, count = 0] = /^\d{1,3}\/\d{1,3}$/.test(shard) ? shard.split('/').map(Number) : []
  if (index < 1 || index > count) throw new ToolError(`--shard must be I/N with I from 1 to N, not ${shard}`)
  const secondsOf = (/** @type {string} */ file) => (times[file] ?? secondsMin / 2) + (times[`${file}+`] ?? 0)
  const totals = Array.from({ length: count }, () => 0)
  const own = new Set()
  for (const file of [...files].sort((a, b) => secondsOf(b) - secondsOf(a) || (a < b ? -1 : 1))) {
    const lightest = totals.indexOf(Math.min(...totals))
    totals[lightest] += secondsOf(file)
    if (lightest === index - 1) own.add(file)
  }
  return files.filter((file) => own.has(file))
}

/**
 * Orders groups of files so that a run does not end waiting for one long group.
 * @param {readonly string[][]} groups
 */
export function longestFirst(groups) {
  const secondsOf = (/** @type {string[]} */ group) =>
    group.reduce((sum, file) => sum + recordedSeconds(file) + (recordedTimes[`${file}+`] ?? 0), 0)
  return [...groups].sort((a, b) => secondsOf(b) - secondsOf(a))
}

const lastRunPath = (/** @type {string} */ tier) => join(root, `.cache/${tier}-times.json`)

/** @param {import('./tiers.mjs').Tier} tier @param {ReadonlyMap<string, number>} msByFile */
export function keepTimes(tier, msByFile) {
  writeFileSync(lastRunPath(tier), JSON.stringify([...msByFile]))
}

/** Records the times of the last run of each tier. */
export function recordTimes() {
  const paths = ['quick', 'system'].map(lastRunPath)
  if (!paths.every(existsSync)) throw new ToolError('--record-times needs an earlier run of each tier; run .ci/run')
  /** @type {Map<string, number>} */
  const msByName = new Map()
  for (const [file, ms] of paths.flatMap(readJson)) msByName.set(msByName.has(file) ? `${file}+` : file, ms)
  const times = [...msByName].map(([name, ms]) => /** @type {const} */ ([name, Math.round(ms / 1000)]))
  const recorded = times.filter(([, seconds]) => seconds >= secondsMin).sort(([a], [b]) => (a < b ? -1 : 1))
  writeFileSync(timesPath, `${JSON.stringify(Object.fromEntries(recorded), null, 2)}\n`)
}

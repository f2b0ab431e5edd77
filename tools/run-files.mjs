// @ts-check
/**
 * Runs test files in the given order: `node tools/run-files.mjs SETTINGS`, where SETTINGS is a JSON file, since Windows limits the
 * length of a command line. tools/suite.mjs starts it on the Node version under test.
 *
 * Node's own `--test` sorts files by name, but starting the slow files first shortens the run. The output matches that of
 * `--test`. The totals, skips and times are written to a file, so that suite.mjs can add up several runs.
 *
 * A run passes only if every file has reported all of its tests.
 */

import { createWriteStream, readFileSync, writeFileSync } from 'node:fs'
import { relative, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { run } from 'node:test'
import { spec } from 'node:test/reporters'
import { testFileFlags } from './toolchain.mjs'

/** @typedef {Record<string, string[]>} Programs The test files that each process runs: its own file, or a group. */
/** @typedef {{ programs: Programs, filesAtOnce: number, timeoutMs: number, totalsPath: string, outputPath?: string, showsProgress?: boolean }} RunSettings */

/** @typedef {{ name: string, file?: string, nesting: number, skip?: string | boolean, details: { duration_ms: number } }} Result */

/** @type {RunSettings} */
const { programs, filesAtOnce, timeoutMs, totalsPath, outputPath, showsProgress } = JSON.parse(
  readFileSync(process.argv[2] ?? '', 'utf8'),
)

const slowFileMs = 10_000
const progressMs = 15_000
/** @type {Record<string, number>} */
const msByFile = {}
/** @type {import('./skips.mjs').Skip[]} */
const skips = []
/** @type {string[]} */
const errors = []
const nameOf = (/** @type {string} */ file) => relative('.', file).replaceAll('\\', '/')
let hasPassed = false
const files = Object.keys(programs)
const groups = new Set(files.filter((file) => programs[file].length > 1))
const grouped = new Set([...groups].flatMap((group) => programs[group]))
const unfinished = new Set([...files, ...grouped].map((file) => resolve(file)))
const execArgv = [...testFileFlags(process.execPath), `--import=${new URL('whole-report.mjs', import.meta.url)}`]
// Node 22 applies the timeout to a whole process, which may run a group of many files.
const timeout = process.version.startsWith('v22.') ? 3 * timeoutMs : timeoutMs
// Without the forced exit, a file would wait forever on the handles that a timed-out test left open.
const events = run({ files, concurrency: filesAtOnce, timeout, forceExit: true, execArgv })
events.on('test:summary', ({ file, success, counts, duration_ms: durationMs }) => {
  // Each file has its own summary. The summary without a file covers the whole run.
  if (file !== undefined) {
    unfinished.delete(resolve(file))
    if (!groups.has(file)) msByFile[nameOf(file)] = durationMs
    return
  }
  hasPassed = success
  writeFileSync(totalsPath, JSON.stringify({ totals: { ...counts, durationMs }, skips, errors, msByFile }))
})
// A grouped file is a suite, whose result follows those of its tests.
let hasTests = false
for (const type of /** @type {const} */ (['test:pass', 'test:fail'])) {
  events.on(type, (/** @type {Result} */ { name, file = '', nesting, skip, details }) => {
    if (skip !== undefined && skip !== false) {
      skips.push({ file: nameOf(file), reason: typeof skip === 'string' ? skip : `no reason is given for "${name}"` })
    }
    if (nesting === 0 && grouped.has(name)) {
      if (hasTests) unfinished.delete(resolve(name))
      msByFile[name] = details.duration_ms
    }
    hasTests = nesting > 0
  })
}
events.on('test:fail', ({ name, details: { error } }) => {
  if (Object(error).failureType !== 'subtestsFailed') errors.push(`${name}: ${error.cause?.stack ?? error.message}`)
})
let doneCount = 0
let failedCount = 0
// Unlike the events above, this one does not wait for the files that started earlier.
events.on('test:complete', ({ name, nesting, details }) => {
  if (nesting > 0 || !Object.hasOwn(programs, name)) return
  doneCount += programs[name].length
  if (!details.passed) failedCount += 1
})
if (showsProgress) {
  const fileCount = Object.values(programs).flat().length
  setInterval(() => {
    const failed = failedCount > 0 ? ', with failures' : ''
    console.log(`test: ${doneCount} of ${fileCount} files done after ${Math.round(process.uptime())} s${failed}`)
  }, progressMs).unref()
}
await pipeline(events.compose(spec), outputPath === undefined ? process.stdout : createWriteStream(outputPath), {
  end: outputPath !== undefined,
})
for (const [file, ms] of Object.entries(msByFile).sort(([, one], [, other]) => other - one)) {
  if (ms >= slowFileMs) console.log(`slow: ${Math.round(ms / 1000)} s ${file}`)
}
for (const file of unfinished) console.error(`error: ${file} has no tests, or ended before it had reported all of them`)
// Exit only after the output is flushed: process.exit does not wait for a pipe.
process.stdout.write('', () => process.exit(hasPassed && unfinished.size === 0 ? 0 : 1))

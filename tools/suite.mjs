// @ts-check
/**
 * Finds and runs the workspace's tests with node:test, a few files at a time, and adds up the totals.
 *
 * Tests beside the code (unit, contract, model, fault) are fast; those in tests/ start processes and are slow. In the
 * storage-related packages, tests that use the real disk or network, or files with checksums, run a second time with
 * ORBIT_NATIVE=0. So do the tests of the gRPC services, which then use node:http2. The native addon makes little difference to the rest.
 */

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { longestFirst } from './shards.mjs'
import { groupTests, writeGroup } from './test-groups.mjs'
import { filesBelow, pinnedNode, root, run, sourceFlags, testFileFlags, toolEnvironment } from './toolchain.mjs'

/** Folders that contain no source files. */
export const notOurs = new Set(['node_modules', 'dist', 'build', 'prebuilds', 'data', 'coverage', '.git', '.cache'])
const slowFolder = 'tests/'
const diskFolders = ['foundation/runtime/', 'storage/', 'apps/orbitkv/']
const grpcTests = ['serve/grpc/', 'serve/etcd/', 'serve/orders/', 'tests/etcd/clients.', 'tests/orders/serve.']

/** A test that hangs fails after this long; the crash tests, the longest, take a few minutes. */
const testTimeoutMs = 10 * 60_000

/** More than there are cores, because many files spend half of their time waiting for processes and timers. */
const filesAtOnce = Math.min(availableParallelism() + 2, 16)

/** The ORBIT_ variables that tests read. All others are configuration and must not leak into tests. */
export const testVariables = new Set([
  'ORBIT_SEED',
  'ORBIT_FUZZ_SEEDS',
  'ORBIT_KILLS',
  'ORBIT_NATIVE',
  'ORBIT_WRITE_GOLDEN',
])

/** @typedef {import('./skips.mjs').Skip} Skip */
/** @typedef {Record<'tests' | 'suites' | 'passed' | 'failed' | 'cancelled' | 'skipped' | 'todo' | 'durationMs', number>} Totals */

/**
 * @param {{ slow: boolean, filter?: string }} options `filter`: part of a path, as in `storage/engine-log`
 * @returns {string[]} test files relative to the root
 */
export function findTests({ slow, filter = '' }) {
  const tests = filesBelow('.', notOurs).filter((path) => path.endsWith('.test.ts'))
  const wanted = tests.filter((path) => (slow || !isSlow(path)) && path.includes(filter))
  // Slow files first, so that the run does not end waiting for one long file.
  return [...wanted.filter(isSlow), ...wanted.filter((path) => !isSlow(path))]
}

/** Whether a test starts whole processes and uses the built packages. @param {string} path */
export function isSlow(path) {
  return path.startsWith(slowFolder)
}

/** The files that use the real disk or network, and so also run without the addon. @param {readonly string[]} files */
export function onDisk(files) {
  const isIn = (/** @type {string[]} */ starts, /** @type {string} */ path) =>
    starts.some((start) => path.startsWith(start))
  return files.filter((path) => isIn(grpcTests, path) || (isIn(diskFolders, path) && isReal(path)))
}

/**
 * Decided from the text of the test and its suites: a test on the real disk uses a temporary folder. Golden files
 * contain checksums, which are computed differently without the addon.
 * @param {string} path
 * @returns {boolean}
 */
function isReal(path) {
  if (path.endsWith('golden.test.ts')) return true
  // The README examples do not test the disk, and each starts a process.
  if (path.endsWith('readme.test.ts')) return false
  const text = readFileSync(join(root, path), 'utf8')
  if (/tmpdir|realDisk|realNetwork/i.test(text)) return true
  const suites = [...text.matchAll(/ from '(\.[^']*-suite\.ts)'/g)].map((match) => match[1] ?? '')
  return suites.some((suite) => isReal(join(dirname(path), suite)))
}

/** See fill-compile-cache.mjs. A file that does not compile is reported when it runs. @param {readonly string[]} files */
export async function fillCompileCache(files) {
  const node = pinnedNode()
  const args = [...sourceFlags, ...testFileFlags(node), join(root, 'tools/fill-compile-cache.mjs')]
  await run(node, args, {
    env: testEnvironment(node, {}),
    stdio: ['pipe', 'inherit', 'inherit'],
    started: (child) => child.stdin?.end(files.join('\n')),
  })
}

/**
 * Runs test files; an empty list is a run without tests.
 * @param {readonly string[]} files
 * @param {{ node?: string, variables?: Record<string, string>, isQuiet?: boolean, isGrouped?: boolean, showsProgress?: boolean }} [options]
 *   `isQuiet`: the runner's output is not shown but returned; `isGrouped`: files may share a process (test-groups.mjs)
 * @returns {Promise<{ exitCode: number, totals: Totals, output: string, skips: Skip[], errors: string[], msByFile: Record<string, number> }>}
 */
export async function runTests(
  files,
  { node = pinnedNode(), variables = {}, isQuiet = false, isGrouped = false, showsProgress = false } = {},
) {
  if (files.length === 0) return { exitCode: 0, totals: noTotals(), output: '', skips: [], errors: [], msByFile: {} }
  const folder = mkdtempSync(join(tmpdir(), 'orbit-totals-'))
  try {
    const totalsPath = join(folder, 'totals.json')
    const outputPath = join(folder, 'output.txt')
    /** @type {Record<string, string[]>} */
    const programs = {}
    for (const [index, group] of longestFirst(isGrouped ? groupTests(files) : files.map((file) => [file])).entries()) {
      const program = group.length === 1 ? group[0] : join(folder, `group-${index}.mjs`)
      if (group.length > 1) writeGroup(group, program)
      programs[program] = group
    }
    const settings = {
      programs,
      filesAtOnce,
      timeoutMs: testTimeoutMs,
      totalsPath,
      showsProgress,
      ...(isQuiet ? { outputPath } : {}),
    }
    const env = testEnvironment(node, variables)
    const settingsPath = join(folder, 'settings.json')
    writeFileSync(settingsPath, JSON.stringify(settings))
    const exitCode = await run(node, [...sourceFlags, join(root, 'tools/run-files.mjs'), settingsPath], { env })
    const { totals, skips = [], errors = [], msByFile = {} } = JSON.parse(readIfThere(totalsPath) || '{}')
    return { exitCode, totals: { ...noTotals(), ...totals }, output: readIfThere(outputPath), skips, errors, msByFile }
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/** An aborted run may have written nothing. Its exit code reports the failure. @param {string} path */
function readIfThere(path) {
  return existsSync(path) ? readFileSync(path, 'utf8') : ''
}

/** @param {string} node @param {Record<string, string>} variables */
function testEnvironment(node, variables) {
  const env = toolEnvironment(node)
  for (const name of Object.keys(env)) if (name.startsWith('ORBIT_') && !testVariables.has(name)) delete env[name]
  delete env.NODE_OPTIONS
  return { ...env, ...variables }
}

/** @returns {Totals} */
export function noTotals() {
  return { tests: 0, suites: 0, passed: 0, failed: 0, cancelled: 0, skipped: 0, todo: 0, durationMs: 0 }
}

/** @param {Totals} one @param {Totals} other @returns {Totals} */
export function addTotals(one, other) {
  const sum = noTotals()
  for (const name of /** @type {(keyof Totals)[]} */ (Object.keys(sum))) sum[name] = one[name] + other[name]
  return sum
}

/** The lines with which node:test ends a run. @param {Totals} totals */
export function formatTotals(totals) {
  const { tests, suites, passed, failed, cancelled, skipped, todo, durationMs } = totals
  const rows = {
    tests,
    suites,
    pass: passed,
    fail: failed,
    cancelled,
    skipped,
    todo,
    duration_ms: Math.round(durationMs),
  }
  return Object.entries(rows)
    .map(([name, value]) => `ℹ ${name} ${value}`)
    .join('\n')
}

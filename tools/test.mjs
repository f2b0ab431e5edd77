// @ts-check
/**
 * `npm test` and its variants: runs the setup, the type check, the linter and the tests. Runs on Node 18.
 *
 *   npm test                        types, lint and the quick tier of tiers.mjs, with fixed seeds
 *   npm run test:system  (--system) the other tier, and the disk tests again without the addon
 *   npm run test:all  (--all)       both tiers, with new seeds
 *   npm test -- storage/engine-log  the tests of both tiers whose path contains this text
 *   npm test -- --shard=2/3         the second third of both tiers, without types and lint
 *   npm test -- --record-times      records each file's time in the last run of each tier, for --shard and --check
 *   npm run test:unit  (--unit)     every test but the slow ones in tests/, without types and lint
 *   npm run check  (--check)        types, and the lint and nearest tests of what has changed
 *   npm run check -- --since=HEAD~3 the same for the changes since a commit other than main
 *
 * Every step runs even if one before it failed, so that one run shows every failure; the exit code is 0 only
 * if all passed. The output ends with what was skipped and why, and the totals in the format of node:test. With CI=true, a
 * skip that skips.mjs does not expect is a failure.
 */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { build } from './build.mjs'
import { affectedFolders, affectedTests, changedFiles, describeLeft } from './changes.mjs'
import { installTestServers, setup } from './setup.mjs'
import { keepTimes, recordTimes, shardOf } from './shards.mjs'
import { describeSkips, unexpectedSkips } from './skips.mjs'
import { addTotals, fillCompileCache, findTests, formatTotals, noTotals, onDisk, runTests } from './suite.mjs'
import { writeTestBundles } from './test-bundles.mjs'
import { needsBuild } from './test-sources.mjs'
import { dividedTests, needsPrograms, tierOf } from './tiers.mjs'
import { pinnedNode, root, run, runTool, ToolError, toolEnvironment } from './toolchain.mjs'

await runTool(async () => {
  const args = process.argv.slice(2)
  const flags = new Set(args.filter((arg) => arg.startsWith('--')))
  const [filter, ...others] = args.filter((arg) => !arg.startsWith('--'))
  if (others.length > 0) throw new ToolError(`expected one path filter, but also got ${others.join(', ')}`)
  const isFast = flags.has('--check') || flags.has('--unit')
  const isOfChanges = flags.has('--check') && filter === undefined
  const since = isOfChanges ? args.find((arg) => arg.startsWith('--since=')) : undefined
  const shard = args.find((arg) => arg.startsWith('--shard='))
  const known = ['--all', '--check', '--unit', '--system', '--record-times', since, shard]
  for (const flag of flags) if (!known.includes(flag)) throw new ToolError(`unknown flag ${flag}`)
  if (flags.has('--record-times')) {
    if (args.length > 1) throw new ToolError('--record-times takes no other argument')
    recordTimes()
    return 0
  }

  const changed = isOfChanges ? changedFiles(since?.slice('--since='.length)) : undefined
  const found = findTests({ slow: !isFast || isOfChanges, ...(filter === undefined ? {} : { filter }) })
  const { selected, left } = changed ? affectedTests(found, changed) : { selected: found, left: [] }
  if (selected.length === 0) throw new ToolError(`no test file has "${filter}" in its path`)
  const share = shard === undefined ? selected : shardOf(selected, shard.slice('--shard='.length))
  const tier = args.length === 0 ? 'quick' : flags.has('--system') && filter === undefined ? 'system' : undefined
  // A single seed leaves nothing to divide.
  const divided = process.env.ORBIT_SEED === undefined ? dividedTests : []
  const files = share.filter((path) => tier === undefined || tierOf(path) === tier || divided.includes(path))
  const variants = { TEST_TIER: divided.length === 0 ? '' : changed ? 'quick' : (tier ?? '') }
  const needsSystem = !isFast && files.some(needsPrograms)
  const isOfPages = changed?.every((path) => path.endsWith('.md'))
  const hasStaticChecks =
    !isOfPages && filter === undefined && shard === undefined && !flags.has('--unit') && tier !== 'system'
  const folders = changed ? affectedFolders(changed) : ['.']
  if (changed) console.log(`test: ${changed.length} changed files affect ${folders.join(', ') || 'no package'}`)
  const linted = [...folders, ...(changed ?? []).filter((path) => existsSync(join(root, path)))]
  const seeds = flags.has('--all') && { TEST_SEEDS: 'new' }

  // Thousands of lines for the tests that pass would hide the progress.
  const isQuiet = (tier !== undefined || isOfChanges) && process.env.CI !== 'true'

  /** @type {string[]} */
  const failures = []
  /** @type {string[]} */
  const errors = []
  let totals = noTotals()
  let bundles = ''
  /** @type {import('./skips.mjs').Skip[]} */
  const skips = []
  /** @type {typeof skips} */
  const unexpected = []
  /** @type {Map<string, number>} */
  const msByFile = new Map()
  /** @param {string} name @param {string[]} paths @param {Record<string, string>} variables */
  const runPass = async (name, paths, variables) => {
    if (paths.length === 0) return
    console.log(`test: ${name}, ${paths.length} files`)
    const result = await runTests(paths, {
      variables: { ...variables, ...seeds, TEST_BUNDLES: bundles },
      isGrouped: true,
      isQuiet,
      showsProgress: filter === undefined,
    })
    if (isQuiet && result.exitCode !== 0) console.log(result.output.replace(/^ *[✔▶﹣ℹ] .*\n/gm, ''))
    totals = addTotals(totals, result.totals)
    skips.push(...result.skips)
    errors.push(...result.errors)
    unexpected.push(...unexpectedSkips(result.skips, { hasAddon: variables.ORBIT_NATIVE !== '0' }))
    for (const [file, ms] of Object.entries(result.msByFile)) msByFile.set(file, (msByFile.get(file) ?? 0) + ms)
    if (result.exitCode !== 0 || result.totals.failed > 0) failures.push(name)
  }

  // On a new machine this takes minutes and is mostly I/O, so the steps that need no server run meanwhile.
  const servers = needsSystem ? installTestServers() : Promise.resolve(true)
  /** @type {Promise<string[]> | undefined} */
  let checks
  try {
    await setup({ forTests: !isFast, dist: false })
    // Types and lint run beside the tests.
    if (hasStaticChecks) checks = staticChecks(linted)
    // Only the system tier uses the built packages.
    if (needsSystem || files.some(needsBuild)) failures.push(...(await buildStep()))
    // If the source does not bundle, the type check fails too, and the tests will give details.
    bundles = await writeTestBundles().catch(() => '')
    await fillCompileCache(files)
  } finally {
    if (!(await servers)) failures.push('installing servers')
  }
  await runPass('tests', files, variants)
  const changedDivided = divided.filter((path) => changed?.includes(path))
  await runPass('further variants of the changed tests', changedDivided, { TEST_TIER: 'system' })
  if (!isFast && tier !== 'quick')
    await runPass('tests on the plain JavaScript disk', onDisk(share), { ORBIT_NATIVE: '0' })

  failures.push(...((await checks) ?? []))

  if (tier !== undefined && shard === undefined) keepTimes(tier, msByFile)
  for (const line of describeSkips(skips, 'skipped')) console.log(line)
  if (process.env.CI === 'true' && unexpected.length > 0) {
    for (const line of describeSkips(unexpected, 'error: unexpected skip')) console.log(line)
    failures.push('unexpected skips')
  }
  if (files.length > 0 && totals.passed + totals.failed === 0) failures.push('no test ran')
  // A viewer of logs may show only the end, which a later pass has filled.
  for (const error of errors.slice(0, 3)) console.log(`error: ${error.slice(0, 2000)}`)
  const success =
    skips.length === 0 ? 'all passed' : `${totals.passed} passed, and ${skips.length} tests or suites were skipped`
  console.log(`test: ${failures.length === 0 ? success : `failed: ${failures.join(', ')}`}`)
  console.log(formatTotals(totals))
  if (changed) console.log(`test: ${describeLeft(left)}`)
  if (tier === 'quick') console.log('test: `npm run test:system` runs the other tests, with real servers and a browser')
  return failures.length === 0 ? 0 : 1
})

/** Builds dist/. A failure is reported but does not stop the run. */
async function buildStep() {
  try {
    await build()
    return []
  } catch (error) {
    if (!(error instanceof ToolError)) throw error
    console.error(`error: ${error.message}`)
    return ['build']
  }
}

/**
 * Checks the types of everything, and lints the given paths. Returns the names of the steps that failed.
 * @param {readonly string[]} linted
 */
async function staticChecks(linted) {
  const node = pinnedNode()
  const env = toolEnvironment(node)
  // Each of the compiler's threads would check the shared declarations again, and the linter needs a core too.
  const types = ['node_modules/typescript/bin/tsc', '--singleThreaded', '--incremental', '--tsBuildInfoFile']
  const lint = ['node_modules/@biomejs/biome/bin/biome', 'check', '--error-on-warnings', '--diagnostic-level=warn']
  const steps = {
    types: [...types, '.cache/types.tsbuildinfo', '-p', '.'],
    'types of the console': [...types, '.cache/console.tsbuildinfo', '-p', 'apps/console/web'],
    'types of the example pages': [...types, '.cache/pages.tsbuildinfo', '-p', 'examples/actors/web/pages'],
    ...(linted.length > 0 && { lint: [...lint, '--no-errors-on-unmatched', '--files-ignore-unknown=true', ...linted] }),
  }
  console.log(`test: ${Object.keys(steps).join(', ')}`)
  const codes = await Promise.all(Object.values(steps).map((args) => run(node, args, { env })))
  return Object.keys(steps).filter((_, index) => codes[index] !== 0)
}

// @ts-check
/**
 * `npm run test:nodes`: the suite on every supported Node, 22.18, the pinned 24 and 26; `--all` includes the slow tests.
 * Prints one line for each version, and the full output of a run that failed.
 *
 * The two unpinned versions are installed on demand in .cache/nodes, outside the workspace's own tree and lockfile. One
 * native addon serves all three: it is built against Node-API, which does not change between them.
 */

import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { installTestServers, setup } from './setup.mjs'
import { findTests, runTests } from './suite.mjs'
import { writeTestBundles } from './test-bundles.mjs'
import { nodePackage, npmCommand, pinnedNode, root, run, runTool, ToolError } from './toolchain.mjs'

/** The oldest version that `engines` allows, and the newest tested. The one in between is pinned in package.json. */
const oldestVersion = '22.18.0'
const newestVersion = '26.10.0'

await runTool(async () => {
  const all = process.argv.includes('--all')
  if (all && !(await installTestServers())) return 1
  await setup({ forTests: all, dist: all })
  const files = findTests({ slow: all })
  const oldest = await installedNode(oldestVersion)
  const newest = await installedNode(newestVersion)
  const variables = { TEST_BUNDLES: await writeTestBundles() }
  let failedCount = 0
  for (const node of [oldest, pinnedNode(), newest]) {
    const { exitCode, totals, output } = await runTests(files, { node, variables, isGrouped: true, isQuiet: true })
    const passed = exitCode === 0 && totals.tests > 0
    if (!passed) {
      console.log(output)
      failedCount += 1
    }
    const counts = `${totals.tests} tests, ${totals.passed} passed, ${totals.failed} failed, ${totals.skipped} skipped`
    console.log(`node ${versionOf(node)}: ${passed ? 'passed' : 'FAILED'}, ${counts}`)
  }
  return failedCount === 0 ? 0 : 1
})

/** @param {string} version @returns {Promise<string>} the path of that Node */
async function installedNode(version) {
  const provider = nodePackage()
  if (!provider)
    throw new ToolError('no npm package provides Node for this platform; run npm test under each Node version by hand')
  const folder = join(root, '.cache', 'nodes', version)
  const path = join(folder, 'node_modules', provider.name, provider.binary)
  if (existsSync(path) && versionOf(path) === `v${version}`) return path
  console.log(`test: installing Node ${version} into .cache/nodes`)
  mkdirSync(folder, { recursive: true })
  // A separate manifest keeps npm from treating the workspace as the project root.
  writeFileSync(join(folder, 'package.json'), '{ "private": true }\n')
  const { command, args, env } = npmCommand()
  const flags = ['--no-save', '--no-package-lock', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
  const wanted = `${provider.name}@${version}`
  const code = await run(command, [...args, 'install', '--prefix', folder, ...flags, wanted], { cwd: folder, env })
  if (code !== 0) throw new ToolError(`${wanted} cannot be installed (exit code ${code}); see npm's messages above`)
  return path
}

/** @param {string} node */
function versionOf(node) {
  return spawnSync(node, ['--version'], { encoding: 'utf8' }).stdout.trim()
}

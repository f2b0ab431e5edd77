/**
 * The npm install script, for the workspace and for tarballs. It never fails: without the addon, everything works in
 * plain JavaScript, more slowly and without memory maps.
 *
 * It tries, in order: an existing binary (prebuilt or from an earlier build), the C compiler (build.mjs), and
 * node-gyp-build, which runs node-gyp and may download headers.
 */

import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { build, findHeaders, isUpToDate, packageDirectory } from './build.mjs'

const require = createRequire(import.meta.url)

/** node-gyp may try to download headers. This bounds the delay on a machine without network access. */
const nodeGypMsMax = 180_000

/** Whether the addon loads. The check runs in a child process, since a binary built for another system may crash. */
function loads() {
  const script = 'require(process.argv[1])(process.argv[2])'
  const parameters = ['-e', script, require.resolve('node-gyp-build'), packageDirectory]
  return spawnSync(process.execPath, parameters, { stdio: 'ignore' }).status === 0
}

function buildWithNodeGyp() {
  const headers = findHeaders()
  const env = { ...process.env }
  if (headers !== undefined) env.npm_config_nodedir = join(headers, '..', '..')
  const parameters = [require.resolve('node-gyp-build/bin.js')]
  const run = spawnSync(process.execPath, parameters, {
    cwd: packageDirectory,
    env,
    stdio: 'ignore',
    timeout: nodeGypMsMax,
  })
  return run.status === 0
}

function obtain() {
  const fromSource = process.env.npm_config_build_from_source === 'true'
  // In the workspace, an earlier build may be older than the sources.
  const stale = existsSync(join(packageDirectory, 'build', 'Release')) && !isUpToDate()
  if (!fromSource && !stale && loads()) return undefined
  const problem = build()
  if (problem === undefined && loads()) return undefined
  if (process.platform !== 'win32' && buildWithNodeGyp() && loads()) return undefined
  return problem ?? 'the built addon does not load'
}

const problem = obtain()
if (problem !== undefined) {
  console.log(
    `@orbitkv/native: using the slower plain JavaScript disk; ${problem}. ` +
      'To get the addon: correct that, then npm rebuild @orbitkv/native',
  )
}

// @ts-check
/** The `prepare` and `prepack` scripts: one of them builds the package for `npm pack` or an install from git. `--clean` undoes it. */

import { existsSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { build } from '../build.mjs'
import { setup } from '../setup.mjs'
import { root, runTool, ToolError } from '../toolchain.mjs'
import { removeBundle, writeBundle } from './assemble.mjs'

/**
 * `npm pack` runs both scripts. `prepare` also runs for `npm install` and `npx orbit` inside a checkout, which need no package.
 * pnpm runs that same `npm install` in its clone of a git dependency, and then `prepack` alone.
 */
function mustBuild() {
  const { npm_command: command = '', npm_config_local_prefix: prefix } = process.env
  const isPacking = ['pack', 'publish'].includes(command)
  if (process.argv.includes('--prepack')) return !isPacking
  return isPacking || prefix === undefined || realpathSync(prefix) !== root
}

/**
 * To prepare a git dependency, npm runs `npm install` in a temporary clone. That command inherits --global, and so replaces
 * the folder into which npm is about to unpack the package with a link to the clone, which npm then deletes.
 */
function isLinkedTemporaryClone() {
  const { _PACOTE_NO_PREPARE_: gitUrl, npm_config_global_prefix: prefix } = process.env
  if (gitUrl === undefined || prefix === undefined) return false
  const installed = join(prefix, process.platform === 'win32' ? '' : 'lib', 'node_modules', 'orbitkv')
  return existsSync(installed) && realpathSync(installed) === root
}

await runTool(async () => {
  if (isLinkedTemporaryClone())
    throw new ToolError(
      'npm cannot install a package that needs a build globally from a git URL; run `npm pack` in a clone, and then `npm install --global` with the tarball',
    )
  if (process.argv.includes('--clean')) removeBundle()
  else if (mustBuild()) {
    await setup({ dist: false })
    // Standard output belongs to `npm pack --json`.
    await build({ print: console.error })
    await writeBundle()
  }
  return 0
})

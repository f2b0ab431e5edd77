// @ts-check
/**
 * Sets the workspace up: `node tools/setup.mjs [--test] [--no-dist]`. The first step of `npm start`, `npm test` and `npm run
 * build`.
 *
 * Plain JavaScript without dependencies: it runs on Node 18 in a fresh clone. It installs only what is missing or stale, in
 * this order: the servers that tests need (`--test` only), npm packages, the native addon, dist/ of every package. A run
 * with nothing to do takes well under a second. Install scripts are not run: npm may be configured to refuse them, so
 * nothing here depends on them.
 */

import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from './build.mjs'
import { onPath } from './debian.mjs'
import { installRocksdbBinding } from './rocksdb-binding.mjs'
import {
  binFolder,
  hashFiles,
  nodePackage,
  npmCommand,
  pinnedNode,
  platform,
  root,
  run,
  runTool,
  ToolError,
  toolEnvironment,
} from './toolchain.mjs'

/**
 * Progress goes to stderr, because stdout belongs to the program that run.mjs starts next and may be redirected.
 * @type {import('node:child_process').StdioOptions}
 */
const stdio = ['inherit', 2, 2]
const stampPath = join(root, 'node_modules', '.orbit-setup.json')

/**
 * @param {{ forTests?: boolean, dist?: boolean }} [options] `forTests`: fail if a compiler is present and the addon does not build;
 *   `dist`: also build the packages, which a program run from source does not need
 */
export async function setup({ forTests = false, dist = true } = {}) {
  await installPackages()
  linkPinnedNode()
  await installRocksdbBinding()
  await buildNative(forTests)
  if (dist) await build()
}

/** Puts the Debian, conda-forge and npm packages that only tests need into the cache. Resolves to whether all of them succeeded. */
export async function installTestServers() {
  // Each installer blocks its process.
  const install = (/** @type {string} */ file) => run(process.execPath, [join(root, 'tools', file)], { stdio })
  const codes = await Promise.all(['debian.mjs', 'conda.mjs', 'azurite.mjs'].map(install))
  return codes.every((code) => code === 0)
}

/**
 * Uses `npm install` rather than `npm ci`. With an up-to-date lockfile (a tidy rule checks it) both produce the same tree,
 * but `ci` first deletes node_modules, from which a server may be running.
 */
async function installPackages() {
  const wanted = JSON.stringify({ lockfile: hashFiles(['package-lock.json']), platform })
  if (existsSync(stampPath) && readFileSync(stampPath, 'utf8') === wanted) return
  console.error('setup: installing npm packages')
  const { command, args, env } = npmCommand()
  const flags = ['--no-save', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error', '--no-progress']
  // Override what an enclosing `npm pack --dry-run` or `npm install --global --omit=dev` leaves in the environment.
  flags.push('--no-dry-run', '--no-global', '--include=dev', '--include=optional')
  const [code] = await Promise.all([
    run(command, [...args, 'install', ...flags], { env, stdio, shell: command.endsWith('.cmd') }),
    // The addon compiles meanwhile if the machine has Node's headers. Otherwise `buildNative` uses the installed ones.
    run(process.execPath, ['foundation/native/build.mjs'], { stdio: 'ignore' }),
  ])
  if (code !== 0) throw new ToolError(`npm install failed (exit code ${code}); see its messages above`)
  writeFileSync(stampPath, wanted)
}

/**
 * npm 9 and 10 remove `.bin/node` when they drop the other platforms' packages, which provide a command of the same name.
 * Without this link, scripts would run on the system's Node.
 */
function linkPinnedNode() {
  const provider = nodePackage()
  const link = join(binFolder, 'node')
  // npm links the glibc binary on musl too, where it cannot run.
  if (!provider) rmSync(link, { force: true })
  if (!provider || process.platform === 'win32' || existsSync(link)) return
  mkdirSync(binFolder, { recursive: true })
  rmSync(link, { force: true })
  symlinkSync(relative(binFolder, join(root, 'node_modules', provider.name, provider.binary)), link)
}

/**
 * The build script skips an up-to-date addon and prints one line if it fails. The server then falls back to the
 * JavaScript disk implementation. Tests must not fall back if a compiler is present, as that would hide a broken addon.
 * @param {boolean} forTests
 */
async function buildNative(forTests) {
  const node = pinnedNode()
  const code = await run(node, ['foundation/native/build.mjs'], { env: toolEnvironment(node), stdio })
  if (code === 0) return
  if (forTests && onPath('gcc')) throw new ToolError('the native addon does not build; see the line above')
  console.error('setup: using the slower JavaScript disk implementation')
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await runTool(async () => {
    const forTests = process.argv.includes('--test')
    if (forTests && !(await installTestServers())) return 1
    await setup({ forTests, dist: !process.argv.includes('--no-dist') })
    console.log('setup: ready')
    return 0
  })
}

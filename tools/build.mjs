// @ts-check
/**
 * Builds packages to dist/: `node tools/build.mjs [package-folder]`, either all of them or one and its dependencies.
 *
 * Each package compiles against the built declarations of its dependencies, as a user of the published package would, so
 * packages are built in dependency order. A package is skipped when its sources and dependencies are unchanged (.cache/build
 * holds the hashes). dist/ is never emptied while it is rebuilt: a running program keeps its files, and stale files are
 * removed afterwards.
 *
 * Other files in src/ (a .proto, say) are copied to dist/. A package that generates assets, such as a web bundle, declares a
 * `build:assets` script that writes to build/, and lists build/ in `files`.
 */

import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { removeBundle, writeEntryPoints } from './package/assemble.mjs'
import {
  filesBelow,
  hashFiles,
  pinnedNode,
  readJson,
  root,
  run,
  runTool,
  ToolError,
  toolEnvironment,
  workspacePackages,
} from './toolchain.mjs'

/** @typedef {import('./toolchain.mjs').WorkspacePackage} WorkspacePackage */

const stampFolder = '.cache/build'

/**
 * Builds what is out of date.
 * @param {{ only?: string, print?: (line: string) => void }} [options] `only`: a package folder, as in `apps/orbitkv`
 * @returns {Promise<number>} how many packages were built
 */
export async function build({ only, print = console.log } = {}) {
  const all = workspacePackages()
  const wanted = only === undefined ? all : withNeeds(all, only.replace(/\/+$/, ''))
  /** @type {Map<string, string>} the hash of each built package, by name */
  const hashes = new Map()
  let builtCount = 0
  for (const one of wanted) {
    const missing = one.needs.find((name) => !hashes.has(name))
    if (!one.hasSource) print(`build: ${one.folder} skipped, it has no src/index.ts`)
    else if (missing) print(`build: ${one.folder} skipped, ${missing} is not built`)
    else {
      const hash = inputHash(one, hashes)
      if (!isUpToDate(one, hash)) {
        print(`build: ${one.folder}`)
        await compile(one)
        await buildAssets(one)
        writeStamp(one, hash)
        builtCount += 1
      }
      hashes.set(one.name, hash)
    }
  }
  writeEntryPoints()
  // A bundle left by an interrupted `npm pack` would hide what was just built.
  if (builtCount > 0) removeBundle()
  return builtCount
}

/** @param {WorkspacePackage[]} all @param {string} folder @returns {WorkspacePackage[]} */
function withNeeds(all, folder) {
  const target = all.find((one) => one.folder === folder)
  if (!target) throw new ToolError(`${folder} is not a package; there are: ${all.map((one) => one.folder).join(', ')}`)
  const names = new Set([target.name])
  // Reverse dependency order: each package is visited before its dependencies.
  for (const one of [...all].reverse()) if (names.has(one.name)) for (const need of one.needs) names.add(need)
  return all.filter((one) => names.has(one.name))
}

/** Tests and test-only suites, which the package's tsconfig.json also excludes. */
const testSource = /\.test\.ts$|\/src\/[^/]+-suite\.ts$/

/** @param {WorkspacePackage} one */
function sourcesOf(one) {
  return filesBelow(`${one.folder}/src`).filter((path) => !testSource.test(path))
}

/** @param {WorkspacePackage} one @returns {string | undefined} */
function assetScriptOf(one) {
  return readJson(join(root, one.folder, 'package.json')).scripts?.['build:assets']
}

/** @param {WorkspacePackage} one @param {Map<string, string>} hashes */
function inputHash(one, hashes) {
  const settings = ['tsconfig.base.json', `${one.folder}/tsconfig.json`, `${one.folder}/package.json`]
  const compiler = readJson(join(root, 'node_modules/typescript/package.json')).version
  const inputs = assetScriptOf(one)
    ? filesBelow(one.folder, new Set(['node_modules', 'dist', 'build']))
    : sourcesOf(one)
  return hashFiles([...settings, ...inputs], [compiler, ...one.needs.map((name) => hashes.get(name) ?? '')])
}

/** @param {WorkspacePackage} one */
function stampPath(one) {
  return join(root, stampFolder, one.folder.replaceAll('/', '+'))
}

/** @param {WorkspacePackage} one @param {string} hash */
function isUpToDate(one, hash) {
  if (!existsSync(stampPath(one)) || readFileSync(stampPath(one), 'utf8') !== hash) return false
  if (assetScriptOf(one) && !existsSync(join(root, one.folder, 'build'))) return false
  return outputsOf(one).every((path) => existsSync(join(root, path)))
}

/** @param {WorkspacePackage} one @param {string} hash */
function writeStamp(one, hash) {
  mkdirSync(dirname(stampPath(one)), { recursive: true })
  writeFileSync(stampPath(one), hash)
}

/** The files that a build writes to dist/ for a package. @param {WorkspacePackage} one */
function outputsOf(one) {
  return sourcesOf(one).flatMap((path) => {
    const stem = path.replace(`${one.folder}/src/`, `${one.folder}/dist/`).replace(/\.ts$/, '')
    if (!path.endsWith('.ts')) return [stem]
    return path.endsWith('.d.ts') ? [] : [`${stem}.js`, `${stem}.d.ts`]
  })
}

/** @param {WorkspacePackage} one */
async function compile(one) {
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  // For one package, the compiler's threads and its garbage collector cost more time than they save.
  const args = [compiler, '--singleThreaded', '-p', join(one.folder, 'tsconfig.json')]
  const code = await run(pinnedNode(), args, { env: { ...process.env, GOGC: 'off' } })
  if (code !== 0) throw new ToolError(`${one.folder} does not build; see the messages above`)
  const outputs = new Set(outputsOf(one))
  for (const path of filesBelow(`${one.folder}/dist`)) if (!outputs.has(path)) rmSync(join(root, path))
}

/** @param {WorkspacePackage} one */
async function buildAssets(one) {
  for (const path of sourcesOf(one).filter((source) => !source.endsWith('.ts'))) {
    const output = join(root, path.replace(`${one.folder}/src/`, `${one.folder}/dist/`))
    mkdirSync(dirname(output), { recursive: true })
    copyFileSync(join(root, path), output)
  }
  const script = assetScriptOf(one)
  if (script === undefined) return
  const env = toolEnvironment(pinnedNode())
  const code = await run(script, [], { cwd: join(root, one.folder), env, shell: true, stdio: ['ignore', 2, 2] })
  if (code !== 0) throw new ToolError(`${one.folder}: build:assets failed; see the messages above`)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const print = console.error
  await runTool(async () => {
    const only = process.argv[2]
    const builtCount = await build(only === undefined ? { print } : { only, print })
    if (builtCount === 0) print('build: everything is up to date')
    return 0
  })
}

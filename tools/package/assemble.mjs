// @ts-check
/**
 * Assembles the `orbitkv` package in the root's dist/. Design: docs/decisions/packaging.md
 *
 *   dist/exports/             one entry point for each export of apps/orbitkv
 *   dist/node_modules/        the workspace packages, and the third-party ones that need an install script
 *
 * The manifests decide what is included: `dependencies` selects packages, and `files` selects their contents.
 * Without dist/node_modules, the entry points resolve to the workspace.
 */

import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, posix, relative } from 'node:path'
import { filesBelow, libc, platform, readJson, root, ToolError, workspacePackages } from '../toolchain.mjs'
import { linkBundle } from './link-bundle.mjs'
import { thirdPartyOf } from './third-party.mjs'

const library = 'apps/orbitkv'
/** It depends on the library, so only the root can export it, as `orbitkv/level`. */
const level = 'apps/level'
const commandLine = 'apps/node'
const bundle = 'dist/node_modules'

/** Test support, test data and documentation generators in workspace packages. Their re-exports are left out too. */
const developmentOnly = [
  /[/-]suite[./-]/,
  /\/dist\/(cli\/docs|cli\/metrics-page|documentation|in-process|server\/(user|warning)-parts)\./,
  /^foundation\/runtime\/dist\/certificates\./,
  /^foundation\/runtime\/dist\/simulated\/(?!clock\.|index\.)/,
  /^apps\/planner\/dist\/documents\//,
  /^apps\/node\/dist\/cli\/commands\/plan\/page\./,
]
const declaration = /\.d\.[cm]?ts$/

export function writeEntryPoints() {
  // Its own package scope makes `orbitkv` below mean apps/orbitkv rather than the root package.
  writeIfChanged('dist/package.json', '{ "type": "module" }\n')
  const subpaths = Object.keys(manifestOf(library).exports).filter((path) => !/\.(json|proto|toml)$/.test(path))
  const entries = subpaths.map((path) => [path === '.' ? 'index' : path.slice(2), posix.join('orbitkv', path)])
  for (const [name, specifier] of [...entries, ['level', manifestOf(level).name]]) {
    const text = `export * from '${specifier}'\n`
    // Not dist/index.d.ts: TypeScript treats files with the same package name, version and path as one file.
    for (const extension of ['js', 'd.ts']) writeIfChanged(`dist/exports/${name}.${extension}`, text)
  }
}

export function removeBundle() {
  writeEntryPoints()
  rmSync(join(root, bundle), { recursive: true, force: true })
}

/** The workspace must be built. */
export async function writeBundle() {
  // Imported here, because esbuild may not be installed yet when this file is loaded.
  const { mergeModules } = await import('./merge-modules.mjs')
  const { joinLayers } = await import('./join-layers.mjs')
  removeBundle()
  // A program can only import the library, so nothing else needs type declarations.
  const typed = new Set(bundledFolders([library, level]))
  for (const folder of bundledFolders()) {
    const destination = `${bundle}/${manifestOf(folder).name}`
    const files = workspaceFiles(folder)
    const modules = files.filter((file) => /\/dist\/.*\.js$/.test(file))
    if (modules.length > 0)
      await mergeModules({ folder, modules, exported: exportedFiles(folder), destination, read: shippedText })
    for (const file of files.filter((one) => !modules.includes(one))) {
      const target = destination + file.slice(folder.length)
      if (!declaration.test(file)) copy(file, target)
      else if (typed.has(folder)) writeIfChanged(target, shippedText(file))
    }
  }
  for (const folder of thirdPartyOf(bundledFolders()).copied) copyThirdParty(folder)
  await copyAddons()
  linkBundle(bundle, filesBelow('dist/exports'))
  await joinLayers(bundle)
}

/** Copies what a package needs at run time, with its declarations and licences. @param {string} folder */
function copyThirdParty(folder) {
  const destination = `dist/${folder}`
  for (const file of filesBelow(folder).map((path) => path.slice(folder.length))) {
    const isNeeded = /\.(js|json|proto|d\.ts)$|\/licen[cs]e/i.test(file)
    const isTooling = /^\/(node_modules|dist|docs|scripts|build\/bin)\/|\/generated\/|\.test\./.test(file)
    if (isNeeded && !isTooling) copy(folder + file, destination + file)
  }
  const { scripts: _, ...manifest } = manifestOf(folder)
  writeFileSync(join(root, destination, 'package.json'), JSON.stringify(manifest, null, 2))
}

/** Copies the addons that `npm run prebuilds` made from the present sources. Without one for this platform, it copies the local build. */
async function copyAddons() {
  const { isUpToDate, outputFile, prebuildFile, prebuildTargets } = await import('@orbitkv/native/build')
  const own = [platform, libc()].filter(Boolean).join('-')
  for (const name of new Set([...Object.keys(prebuildTargets), own])) {
    const addon = [prebuildFile(name), ...(name === own ? [outputFile] : [])].find((file) => isUpToDate(file))
    if (addon !== undefined) copy(relative(root, addon), `${bundle}/@orbitkv/native/prebuilds/${name}.node`)
  }
}

/** These workspace packages and those that they depend on, relative to the root. */
export function bundledFolders(roots = [library, level, commandLine]) {
  const workspace = new Map(workspacePackages().map(({ name, folder }) => [name, folder]))
  const folders = new Set(roots)
  for (const folder of folders) {
    for (const name of Object.keys(manifestOf(folder).dependencies ?? {})) {
      const dependency = workspace.get(name)
      if (dependency !== undefined) folders.add(dependency)
    }
  }
  return [...folders]
}

/** @param {string} folder */
function workspaceFiles(folder) {
  /** @type {string[]} */
  const entries = manifestOf(folder).files
  const pattern = entries.find((entry) => /[*!]/.test(entry))
  if (pattern) throw new ToolError(`${folder}/package.json: "files" must list files and directories, not ${pattern}`)
  return ['package.json', ...entries]
    .map((entry) => posix.join(folder, entry))
    .filter((path) => existsSync(join(root, path)))
    .flatMap((path) => (statSync(join(root, path)).isDirectory() ? filesBelow(path) : [path]))
    .filter(isShipped)
}

/** @param {string} path */
function isShipped(path) {
  return !developmentOnly.some((excluded) => excluded.test(path))
}

/** The text of a built module, without its re-exports of files that do not ship. @param {string} file */
function shippedText(file) {
  if (!isShipped(file)) throw new ToolError(`a module of the package imports ${file}, which is only for development`)
  const reexport = /^export [^;]* from ["'](\.[^"']+)["'];$/gm
  const text = readFileSync(join(root, file), 'utf8')
  return text.replace(reexport, (line, from) => (isShipped(posix.join(file, '..', from)) ? line : ''))
}

/** What the manifest exports under any condition. @param {string} folder */
function exportedFiles(folder) {
  /** @param {unknown} target @returns {string[]} */
  const paths = (target) => (typeof target === 'string' ? [target] : Object.values(target ?? {}).flatMap(paths))
  return paths(manifestOf(folder).exports).map((path) => posix.join(folder, path))
}

/** @param {string} folder */
function manifestOf(folder) {
  return readJson(join(root, folder, 'package.json'))
}

/** @param {string} from @param {string} to */
function copy(from, to) {
  mkdirSync(dirname(join(root, to)), { recursive: true })
  copyFileSync(join(root, from), join(root, to))
}

/** A running program may be loading the file. @param {string} file @param {string} text */
function writeIfChanged(file, text) {
  const path = join(root, file)
  if (existsSync(path) && readFileSync(path, 'utf8') === text) return
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
}

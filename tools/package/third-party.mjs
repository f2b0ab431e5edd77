// @ts-check
/**
 * Divides the third-party packages that the library and the command need. pnpm refuses a package that has an install
 * script, so those, and the packages that depend on one, are copied into ours. The root manifest declares the others.
 */

import { join } from 'node:path'
import { readJson, root } from '../toolchain.mjs'

/** Only the command-line tool of @grpc/proto-loader needs the first. An application brings its own types of Node. */
const unneeded = ['yargs', '@types/node']

/**
 * @param {readonly string[]} folders workspace packages
 * @returns {{ copied: string[], declared: Record<string, string> }} paths in the lockfile, and ranges by name
 */
export function thirdPartyOf(folders) {
  /** @type {Record<string, { version: string, link?: boolean, hasInstallScript?: boolean, dependencies?: object }>} */
  const locked = readJson(join(root, 'package-lock.json')).packages
  /** Finds a package as Node does. @param {string} name @param {string} from @returns {string} */
  const locate = (name, from) => {
    const path = `${from}/node_modules/${name}`
    if (path in locked) return path
    const parent = from.lastIndexOf('/node_modules/')
    return parent < 0 ? `node_modules/${name}` : locate(name, from.slice(0, parent))
  }
  /** @param {string} path */
  const dependenciesOf = (path) =>
    Object.keys(locked[path]?.dependencies ?? {})
      .filter((name) => !unneeded.includes(name))
      .map((name) => ({ name, path: locate(name, path) }))
      .filter((dependency) => locked[dependency.path]?.link !== true)
  /** @param {string} path @returns {boolean} */
  const needsScript = (path) =>
    locked[path]?.hasInstallScript === true || dependenciesOf(path).some((dependency) => needsScript(dependency.path))

  const importers = new Set(folders)
  /** @type {Record<string, string>} */
  const declared = {}
  for (const importer of importers) {
    for (const { name, path } of dependenciesOf(importer)) {
      if (needsScript(path)) importers.add(path)
      else declared[name] = `^${locked[path]?.version}`
    }
  }
  return {
    copied: [...importers].filter((path) => !folders.includes(path)),
    declared: Object.fromEntries(Object.entries(declared).sort(([a], [b]) => (a < b ? -1 : 1))),
  }
}

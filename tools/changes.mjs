// @ts-check
/** What `npm run check` looks at: the files that a branch has changed, and the packages and tests that they affect. */

import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isCore } from './core-tests.mjs'
import { isSlow } from './suite.mjs'
import { root, ToolError, workspacePackages } from './toolchain.mjs'

/** A change to one of these files can affect any package. */
const sharedFiles = ['package-lock.json', 'tsconfig.base.json', 'biome.json']

/**
 * The files that differ from where the branch left `since`, including uncommitted, untracked and deleted ones.
 * @param {string} [since] default: `origin/main`, or `main` if there is no such remote
 * @returns {string[]}
 */
export function changedFiles(since, folder = root) {
  /** @param {string[]} args */
  const git = (...args) => {
    const { status, stdout } = spawnSync('git', args, { cwd: folder, encoding: 'utf8' })
    return status === 0 ? stdout : undefined
  }
  const base = git('merge-base', 'HEAD', since ?? 'origin/main') ?? git('merge-base', 'HEAD', since ?? 'main')
  if (base === undefined) {
    throw new ToolError(`git cannot compare with ${since ?? 'main'}; pass --since=COMMIT, or run npm run test:unit`)
  }
  // Without --no-renames, a file that moved between packages would count for its new package only.
  const tracked = git('diff', '--name-only', '--no-renames', '-z', base.trim())
  const untracked = git('ls-files', '--others', '--exclude-standard', '-z')
  if (tracked === undefined || untracked === undefined) throw new ToolError('git cannot list the changed files')
  return `${tracked}${untracked}`.split('\0').filter(Boolean)
}

/**
 * The folders of the changed packages.
 * @param {readonly string[]} changed
 */
export function affectedFolders(changed) {
  const packages = workspacePackages()
  const isShared = changed.some((path) => sharedFiles.includes(path))
  return [...packages.map(({ folder }) => folder), 'bench', 'tools'].filter(
    (folder) => isShared || hasFileIn(changed, folder),
  )
}

/**
 * Selects the core tests, the tests in the affected folders, and the tests that name a changed page, example or fixture.
 * @param {readonly string[]} tests
 * @param {readonly string[]} changed
 */
export function affectedTests(tests, changed) {
  const folders = affectedFolders(changed)
  const names = changed.flatMap((path) => {
    if (path.startsWith('fixtures/')) return 'fixtures/'
    if (path.startsWith('examples/')) return path.split('/', 2).join('/')
    return /^docs\/|^README\.md$/.test(path) ? basename(path) : []
  })
  return tests.filter((path) => {
    if (isCore(path)) return true
    if (isSlow(path)) return false
    if (folders.some((folder) => hasFileIn([path], folder))) return true
    const text = readFileSync(join(root, path), 'utf8')
    return names.some((name) => text.includes(name))
  })
}

/** @param {readonly string[]} paths @param {string} folder */
function hasFileIn(paths, folder) {
  return paths.some((path) => path.startsWith(`${folder}/`))
}

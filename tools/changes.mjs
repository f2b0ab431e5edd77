// @ts-check
/** What `npm run check` looks at: the files that a branch has changed, and the packages and tests that they affect. */

import { spawnSync } from 'node:child_process'
import { basename, dirname } from 'node:path'
import { recordedSeconds } from './shards.mjs'
import { needsBuild, sourcesOf } from './test-sources.mjs'
import { root, ToolError, workspacePackages } from './toolchain.mjs'

/** A change to one of these files can affect any package. */
const sharedFiles = ['package-lock.json', 'tsconfig.base.json', 'biome.json']
/** The recorded seconds of the tests that a check chooses. Four files run at once, so they take a quarter of that. */
const checkSecondsMax = 800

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
 * Selects the tests that a change requires, and then the nearest that it can affect, for as long as the time allows.
 * @param {readonly string[]} tests
 * @param {readonly string[]} changed
 * @returns {{ selected: string[], left: string[] }} `left`: the other affected tests, nearest first
 */
export function affectedTests(tests, changed) {
  const selected = tests.filter((test) => isRequired(test, changed))
  const code = changed.filter((path) => !/\.(md|test\.ts)$/.test(path))
  const distances = packageDistances(affectedFolders(code))
  const candidates = tests
    .filter((test) => !selected.includes(test))
    .map((test) => ({ test, distance: distanceOf(test, code, distances), seconds: recordedSeconds(test) }))
    .filter(({ distance }) => distance < Number.POSITIVE_INFINITY)
    .sort((a, b) => a.distance - b.distance || a.seconds - b.seconds)
  /** @type {string[]} */
  const left = []
  let secondsLeft = checkSecondsMax
  for (const { test, seconds } of candidates) {
    if (seconds > Math.min(secondsLeft, checkSecondsMax / 4) || needsBuild(test)) left.push(test)
    else {
      selected.push(test)
      secondsLeft -= seconds
    }
  }
  return { selected, left }
}

/**
 * The tidy rules, changed tests, and the tests that use a changed page, example, fixture or deployment file always run.
 * @param {string} test
 * @param {readonly string[]} changed
 */
function isRequired(test, changed) {
  if (test.startsWith('tools/tidy/') || changed.includes(test)) return true
  // A comment may cite a page that the test does not read.
  const text = sourcesOf(test).text.replace(/^\s*(\/\/|\/?\*).*/gm, '')
  return changed.some((path) => {
    if (path.startsWith('docs/api/')) return test.startsWith('tools/api/')
    if (path.endsWith('.md')) return [...`'"\`/`].some((before) => text.includes(before + basename(path)))
    const [top, name] = path.split('/')
    // A test often computes the version in the name of a fixture.
    return (
      ['examples', 'fixtures', 'deploy'].includes(top) && text.includes(top) && text.includes(name.replace(/\d.*/, ''))
    )
  })
}

/**
 * The number of imports from each package to a changed one, by folder and by name.
 * @param {readonly string[]} folders
 */
function packageDistances(folders) {
  const distances = new Map(folders.map((folder) => [folder, 0]))
  for (const { folder, name, needs } of workspacePackages()) {
    const nearest = Math.min(...needs.flatMap((need) => distances.get(need) ?? []))
    const distance = distances.get(folder) ?? nearest + 1
    distances.set(folder, distance).set(name, distance)
  }
  return distances
}

/**
 * The nearest tests lie beside a changed file or import it. The rest of its package follows, then the tests that name the file
 * or import the package, and then those of each further dependant.
 * @param {string} test
 * @param {readonly string[]} changed
 * @param {ReadonlyMap<string, number>} distances
 */
function distanceOf(test, changed, distances) {
  const { files, text } = sourcesOf(test)
  if (changed.some((path) => files.has(path) || dirname(path) === dirname(test))) return -1
  const own = [test.split('/', 1)[0], test.split('/', 2).join('/')].flatMap((folder) => distances.get(folder) ?? [])
  const isNamed = changed.some((path) => text.includes(`${path.split('/').slice(-3).join('/')}'`))
  const imported = Array.from(text.matchAll(/'(@orbitkv\/[\w-]+|orbitkv)['/]/g), ([, name]) => name)
  if (files.has('tests/support/orbit.ts')) imported.push('@orbitkv/node')
  const nearest = Math.min(...imported.flatMap((name) => distances.get(name) ?? []))
  return Math.min(...own, isNamed ? 0.25 : nearest + 0.5)
}

/** The line that says what a check has not run. @param {readonly string[]} left */
export function describeLeft(left) {
  const folders = left.map((test) => test.split('/', 2).join('/'))
  const counts = [...new Set(folders)].map((folder) => `${folder} (${folders.filter((one) => one === folder).length})`)
  const files = left.length === 0 ? '' : `, and ${left.length} files that the change can affect: ${counts.join(', ')}`
  return `left to CI: further seeds and variants, the pass without the addon${files}`
}

/** @param {readonly string[]} paths @param {string} folder */
function hasFileIn(paths, folder) {
  return paths.some((path) => path.startsWith(`${folder}/`))
}

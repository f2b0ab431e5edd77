/**
 * Runs a release's own tests, examples and type samples against this checkout.
 *
 * They run in a copy of the release in which each package's entry points forward to ours and its other source is deleted, so
 * none of the release's implementation can answer. Tests that import a deleted file test internals, and are left out.
 */

import { cpSync, existsSync, globSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, dirname, join, posix, relative } from 'node:path'
import { run } from 'node:test'
import { pathToFileURL } from 'node:url'
import { importsOf, isTest } from '../../tools/tidy/repository.ts'
import { sourceFlags, testFlags } from '../../tools/toolchain.mjs'
import { root } from '../support/files.ts'

const layers = '{foundation,storage,cluster,products,serve,apps}'
const generated = new Set(['node_modules', 'dist', 'build', '.cache', '.git'])
/** The tests of the library, the client and the products. */
const publicTests = [
  '{apps/orbitkv,apps/level,storage/records,products/actors,products/orders,serve/client}/src/**/*.test.ts',
  'tests/{actors,orders,http,upgrade/programs}/*.test.ts',
]

/** Copies the release and our programs into `folder`, where they import the packages of the checkout `packagesOf`. */
export function copyRelease(release: string, folder: string, packagesOf: string): void {
  cpSync(release, folder, { recursive: true, filter: (path) => !generated.has(basename(path)) })
  symlinkSync(join(packagesOf, 'node_modules'), join(folder, 'node_modules'))
  // These programs were written for earlier releases, whichever release added them.
  cpSync(join(root, 'tests/upgrade/programs'), join(folder, 'tests/upgrade/programs'), { recursive: true })
}

/** Copies the release into `folder`, and returns the test files that can run there. */
export function graftRelease(release: string, folder: string): string[] {
  copyRelease(release, folder, root)
  for (const path of globSync(`${layers}/*/src/**/*.ts`, { cwd: folder })) if (!isTest(path)) rmSync(join(folder, path))
  for (const path of globSync(`${layers}/*/package.json`, { cwd: folder })) {
    const { name, exports } = JSON.parse(readFileSync(join(folder, path), 'utf8'))
    for (const [subpath, { 'orbit-source': source }] of Object.entries<{ 'orbit-source'?: string }>(exports)) {
      if (source === undefined) continue
      const ours = new URL(import.meta.resolve(posix.join(name, subpath))).pathname
      writeFileSync(join(folder, dirname(path), source), `export * from '${ours}'\n`)
    }
  }
  // The tests start these by path.
  for (const command of ['apps/node/bin', 'apps/node/src/main.ts', 'apps/node/src/cli/commands/demo/actors.ts']) {
    rmSync(join(folder, command), { recursive: true, force: true })
    symlinkSync(join(root, command), join(folder, command))
  }
  return globSync(publicTests, { cwd: folder })
    .filter((path) => canLoad(join(folder, path)))
    .sort()
}

function canLoad(file: string, seen = new Set<string>()): boolean {
  if (seen.has(file)) return true
  seen.add(file)
  if (!existsSync(file)) return false
  const imports = importsOf(readFileSync(file, 'utf8')).filter((name) => /^\.\.?\/.*\.ts$/.test(name))
  // A program in a string has imports too, which name files that the test writes.
  const isWritten = (name: string): boolean => !join(dirname(file), name).includes('/src/')
  return imports.every((name) => canLoad(join(dirname(file), name), seen) || (isWritten(name) && !name.includes('../')))
}

/** Writes a TypeScript project of these files and the examples, and returns its path. */
export function writeTypeProject(folder: string, files: readonly string[]): string {
  const path = join(folder, 'tsconfig.released.json')
  const settings = { extends: './tsconfig.json', compilerOptions: { rewriteRelativeImportExtensions: false } }
  // An example with a project of its own has other compiler options, and dependencies that are not installed here.
  const exclude = globSync('examples/*/tsconfig.json', { cwd: folder }).map((project) => dirname(project))
  writeFileSync(path, JSON.stringify({ ...settings, files, include: ['examples/*/*.ts'], exclude }))
  return path
}

export interface Outcomes {
  /** Tests are named `FILE: TITLE`. */
  readonly passed: string[]
  readonly failed: Map<string, unknown>
}

export async function runReleasedTests(folder: string, files: readonly string[]): Promise<Outcomes> {
  const outcomes: Outcomes = { passed: [], failed: new Map() }
  // node:test refuses to start a run from within another.
  delete process.env.NODE_TEST_CONTEXT
  const execArgv = [...sourceFlags, ...testFlags, `--import=${pathToFileURL(join(folder, 'tools/whole-report.mjs'))}`]
  // The size of the browser bundle is no behaviour. tests/http/browser.test.ts has the one budget that binds.
  const testSkipPatterns = [/the bundle has under \d+ bytes/]
  const settings = { cwd: folder, files, concurrency: 3, forceExit: true, timeout: 240_000, execArgv, testSkipPatterns }
  for await (const event of run(settings)) {
    if (event.type !== 'test:pass' && event.type !== 'test:fail') continue
    const name = `${relative(folder, event.data.file ?? folder)}: ${event.data.name}`
    if (event.type === 'test:fail' && Object(event.data.details.error).failureType === 'subtestsFailed') continue
    if (event.type === 'test:fail') outcomes.failed.set(name, event.data.details.error.cause)
    else if (!event.data.skip) outcomes.passed.push(name)
  }
  return outcomes
}

/** Compiles the samples of the key-value pages against the installed package, with the settings that `tsc --init` writes. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../support/files.ts'

const guides = 'client durability expiry keyspaces opening records store tenants transactions watch'.split(' ')
const importPattern = /^ *import (?:type )?\{([^}]*)\} from '(.*)'$|^import \* .*$/gm

/** Joins the samples of a guide. Each is nested in the one before it, so that it can use or replace its names. */
function programOf(page: string): string {
  const samples = Array.from(page.matchAll(/^ *```[jt]s\n([\s\S]*?)^ *```$/gm), ([, sample]) => sample)
  const imports = new Map<string, string>()
  // The guide of keyspaces tells its reader to import further codecs.
  for (const [line, names, from] of [...samples, "import { structured, tuple, u64 } from 'orbitkv'"]
    .join('\n')
    .matchAll(importPattern)) {
    if (names === undefined) imports.set(line, line)
    for (const name of names?.match(/(type )?\w+/g) ?? [])
      if (!imports.has(name)) imports.set(name, line.replace(/\{.*/s, `{ ${name} } from '${from}'`))
  }
  const bodies = samples.map((sample) => `{\n${sample.replace(importPattern, '')}`)
  return [...imports.values(), ...bodies, '}'.repeat(bodies.length)].join('\n')
}

/** `installed` is the package's directory, and `folder` is an empty one. `read` returns a page of a manual. */
export function checkSampleTypes(installed: string, folder: string, read: (path: string) => string): void {
  const write = (name: string, text: string): void => writeFileSync(join(folder, name), text)
  function tsc(...args: string[]): void {
    const compiler = join(root, 'node_modules/typescript/bin/tsc')
    const { status, stdout } = spawnSync(process.execPath, [compiler, ...args], { cwd: folder, encoding: 'utf8' })
    assert.equal(status, 0, stdout)
  }
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(installed, join(folder, 'node_modules/orbitkv'))
  for (const name of ['valibot', '@types'])
    symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  write('package.json', '{ "type": "module" }')
  write('readme.ts', programOf(read('README.md').replace(/^## Actors[\s\S]*/m, '')))
  for (const name of guides) write(`${name}-guide.ts`, programOf(read(`docs/${name}.md`)))
  for (const [, name, sample] of read('docs/tutorials/embedded.md').matchAll(
    /`(\w+\.ts)`:\n\n```ts\n([\s\S]*?)^```$/gm,
  ))
    write(name, sample)
  tsc('--init')
  // The tutorial names these two settings, which every program that Node runs directly needs.
  tsc('--outDir', 'out', '--types', 'node', '--rewriteRelativeImportExtensions')
}

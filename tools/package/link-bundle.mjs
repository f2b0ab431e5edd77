// @ts-check
/**
 * Makes the bundled packages import each other by relative paths. Node then has no names to resolve, and Yarn's
 * Plug'n'Play, which ignores node_modules directories, needs none. Design: docs/decisions/packaging.md
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join, relative, sep } from 'node:path'
import { filesBelow, readJson, root } from '../toolchain.mjs'

const specifierPattern = /(\bfrom\s*|\bimport\s*\(?|\brequire\(|\bimport\.meta\.resolve\()(["'`])([@\w][^"'`\n]*)\2/g
/** A package whose main entry point depends on the runtime gets this file, which lets the runtime choose. */
const chooser = 'dist/for-this-runtime'

/** @param {string} bundle relative to the root @param {readonly string[]} entryPoints files outside it that import from it */
export function linkBundle(bundle, entryPoints) {
  const files = [...filesBelow(bundle), ...entryPoints].filter((file) => /\.(js|d\.ts)$/.test(file))
  for (const file of files.map((one) => join(root, one))) {
    const text = readFileSync(file, 'utf8')
    const linked = text.replace(specifierPattern, (statement, start, quote, specifier) => {
      const target = targetOf(specifier, file, join(root, bundle))
      if (target === undefined) return statement
      return `${start}${quote}./${relative(dirname(file), target).replaceAll(sep, '/')}${quote}`
    })
    if (linked !== text) writeFileSync(file, linked)
  }
}

/** The file in the bundle that a specifier means, if any. @param {string} specifier @param {string} importer @param {string} bundle */
function targetOf(specifier, importer, bundle) {
  const [, name = '', subpath = ''] = /^((?:@[^/]+\/)?[^/]+)(.*)$/.exec(specifier) ?? []
  const folder = join(bundle, name)
  if (!existsSync(join(folder, 'package.json'))) return undefined
  const manifest = readJson(join(folder, 'package.json'))
  // The third-party packages are CommonJS, and may have nested versions.
  if (!manifest.private) return createRequire(importer.startsWith(bundle) ? importer : bundle).resolve(specifier)
  const target = manifest.exports[`.${subpath}`]
  if (target?.node === undefined) return join(folder, target?.default ?? target ?? subpath)
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ ...manifest, imports: { '#main': target } }, null, 2))
  writeFileSync(join(folder, `${chooser}.js`), "export * from '#main'\n")
  writeFileSync(join(folder, `${chooser}.d.ts`), "export * from './index.js'\n")
  return join(folder, `${chooser}.js`)
}

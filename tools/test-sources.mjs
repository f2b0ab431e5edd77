// @ts-check
/** What a test file uses, as far as its text and that of its support files show. */

import { existsSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { root } from './toolchain.mjs'

/** @type {Map<string, { text: string, files: string[] }>} */
const cache = new Map()

/**
 * Follows the files that a test names by a relative path. It does not go on through a package's own source.
 * @param {string} test
 * @returns {{ files: Set<string>, text: string }} the files that it reaches, and the text of the test and its support
 */
export function sourcesOf(test) {
  const files = new Set([test])
  let text = ''
  for (const path of files) {
    if (path.includes('/src/') && !/(\.test|-suite)\.ts$/.test(path)) continue
    const source = read(path)
    text += source.text
    for (const file of source.files) files.add(file)
  }
  return { files, text }
}

/** Whether a test packs or loads the built packages. @param {string} test */
export function needsBuild(test) {
  return test.startsWith('tests/') && /['/]dist\b|'pack'/.test(sourcesOf(test).text)
}

/** @param {string} path */
function read(path) {
  let source = cache.get(path)
  if (source === undefined) {
    const text = existsSync(join(root, path)) ? readFileSync(join(root, path), 'utf8') : ''
    const files = Array.from(text.matchAll(/'([\w./-]+\.(?:ts|mjs))'/g), ([, name]) => posix.join(path, '..', name))
    source = { text, files }
    cache.set(path, source)
  }
  return source
}

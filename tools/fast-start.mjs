// @ts-check
/**
 * Preloaded into test files and the processes that they start, to shorten the loading of several hundred source files.
 *
 * The workspace has no symbolic links within a package and is all ES modules, so the `stat`, `realpath` and package.json
 * look-ups that Node repeats for every import can be skipped. With TEST_BUNDLES, the index that test-bundles.mjs
 * wrote, packages other than the test's own are loaded from their bundles.
 */

import { readFileSync } from 'node:fs'
import { flushCompileCache, registerHooks } from 'node:module'
import { extname } from 'node:path'
import { pathToFileURL } from 'node:url'

const workspace = new URL('..', import.meta.url).href
const firstFlushMs = 1000
/** @type {Map<string, import('node:module').ResolveFnOutput>} */
const packages = new Map()

const main = pathToFileURL(process.argv[1] ?? '')
if (main.href.endsWith('.test.ts')) {
  // A test inside a package imports that package's files by path, and must not meet a second instance of them.
  process.env.TEST_PACKAGE = main.href.slice(0, main.href.lastIndexOf('/src/') + 1)
  // A test that watches or rewrites modules as they load must see their source.
  if (readFileSync(main, 'utf8').includes('registerHooks')) delete process.env.TEST_BUNDLES
}
/** @type {Record<string, string>} */
const bundles = process.env.TEST_BUNDLES ? JSON.parse(readFileSync(process.env.TEST_BUNDLES, 'utf8')) : {}

registerHooks({
  resolve(specifier, context, next) {
    const parent = context.parentURL ?? ''
    const format = formatOf(parent)
    if (format !== undefined && specifier.startsWith('.') && extname(specifier) === extname(parent)) {
      return { url: new URL(specifier, parent).href, format, shortCircuit: true }
    }
    const isPackage = format !== undefined && /^(@orbitkv\/|node:)/.test(specifier)
    const known = isPackage ? packages.get(specifier) : undefined
    if (known !== undefined) return known
    const found = next(specifier, context)
    const isOwn = found.url.startsWith(`${process.env.TEST_PACKAGE}src/`)
    // A test that rewrites source as it loads deletes the variable first.
    const bundle = process.env.TEST_BUNDLES && !isOwn && bundles[found.url]
    const resolved = { ...found, ...(bundle && { url: bundle, format: 'module' }), shortCircuit: true }
    if (isPackage) packages.set(specifier, resolved)
    return resolved
  },
})

/** The format of our own source files and bundles. Other files resolve as usual. @param {string} url */
function formatOf(url) {
  if (!url.startsWith(workspace)) return undefined
  const path = url.slice(workspace.length)
  if (path.startsWith('.cache/bundles/')) return 'module'
  return path.endsWith('.ts') && !/^\.|node_modules\//.test(path) ? 'module-typescript' : undefined
}

// Node writes its compile cache on exit, which a process that is killed never reaches. Most code is loaded early, and
// the later flushes are rare, so that they do not count as the work of an idle server.
for (let doublings = 0; doublings < 8; doublings++) setTimeout(flushCompileCache, firstFlushMs << doublings).unref()

// @ts-check
/**
 * Merges the built modules of one workspace package into a few files, because Node's cost per file is most of a start.
 * Names are kept and nothing is minified, so stack traces stay readable. Design: docs/decisions/packaging.md
 *
 * Every file that is loaded by its path keeps that path, and `import.meta` keeps the location that its module had.
 */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, posix, relative } from 'node:path'
import { build } from 'esbuild'
import { root } from '../toolchain.mjs'

/** Its `import.meta.url` is in the top directory of the output, whichever chunk it goes to. */
const anchor = 'dist-url'
const importPattern = /\b(?:from|import)\s*\(?['"](\.[^'"]+)['"]/g
const pathPattern = /['"](\.{1,2}\/[\w./-]+\.js)['"]/g

/**
 * @param {{ folder: string, modules: string[], exported: string[], destination: string, read: (path: string) => string }} options
 *   Paths are relative to the root. `exported`: the modules that the manifest names. `read` gives the text to merge.
 */
export async function mergeModules({ folder, modules, exported, destination, read }) {
  const dist = `${folder}/dist`
  const entries = new Set([...exported, ...loadedByPath(modules)].filter((path) => modules.includes(path)))
  const { outputFiles } = await build({
    write: false,
    absWorkingDir: root,
    entryPoints: [
      ...[...entries].map((path) => ({ in: `./${path}`, out: posix.relative(dist, path).replace(/\.js$/, '') })),
      ...(modules.some((path) => textOf(path).includes('import.meta.')) ? [{ in: anchor, out: anchor }] : []),
    ],
    outdir: `${destination}/dist`,
    chunkNames: '[name]-[hash]',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    packages: 'external',
    plugins: [originalLocations(join(root, dist), read)],
  })
  for (const { path, text } of outputFiles) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, withDirectBuiltins(text))
  }
}

/** Saves Node building a module for each built-in, which loads everything that it exports lazily. @param {string} text */
function withDirectBuiltins(text) {
  return text.replace(
    /^import (\w+|\{[^}]*\}) from "(node:(?:async_hooks|fs|fs\/promises|os|path|url|util|worker_threads))";$/gm,
    (_, names, builtin) => {
      return `const ${names.replaceAll(' as ', ': ')} = process.getBuiltinModule("${builtin}");`
    },
  )
}

/** Threads, child processes and programs: modules that nothing imports, or that a module with `import.meta` names. @param {string[]} modules */
function loadedByPath(modules) {
  /** @param {string} path @param {string} text @param {RegExp} pattern */
  const named = (path, text, pattern) => [...text.matchAll(pattern)].map(([, to]) => posix.join(path, '..', to ?? ''))
  const imported = new Set(modules.flatMap((path) => named(path, textOf(path), importPattern)))
  const located = modules
    .filter((path) => textOf(path).includes('import.meta.'))
    .flatMap((path) => named(path, textOf(path).replace(importPattern, ''), pathPattern))
  // A module of types alone compiles to an empty export.
  const hasCode = (/** @type {string} */ path) =>
    textOf(path)
      .replace(/\/\*[\s\S]*?\*\/|export \{\};/g, '')
      .trim() !== ''
  return [...modules.filter((path) => !imported.has(path) && hasCode(path)), ...located]
}

/** @param {string} dist @param {(path: string) => string} read @returns {import('esbuild').Plugin} */
function originalLocations(dist, read) {
  const helpers = `
    import { fileURLToPath } from 'node:url'
    export const urlInDist = (path) => new URL(path, import.meta.url).href
    export const pathInDist = (path) => fileURLToPath(new URL(path, import.meta.url)).replace(/[\\\\/]$/, '')`
  return {
    name: 'original-locations',
    setup(plugin) {
      plugin.onResolve({ filter: new RegExp(`^${anchor}$`) }, () => ({ path: anchor, namespace: anchor }))
      plugin.onLoad({ filter: /./, namespace: anchor }, () => ({ contents: helpers }))
      plugin.onLoad({ filter: /\.js$/ }, ({ path }) => {
        const file = relative(dist, path).replaceAll('\\', '/')
        /** @type {Record<string, string>} */
        const meta = {
          url: `urlInDist('./${file}')`,
          filename: `pathInDist('./${file}')`,
          dirname: `pathInDist('./${posix.dirname(file)}')`,
        }
        const text = read(relative(root, path).replaceAll('\\', '/'))
        const contents = text.replace(/\bimport\.meta\.(url|filename|dirname)\b/g, (_, name) => meta[name] ?? '')
        return contents === text
          ? { contents }
          : { contents: `${contents}\nimport { urlInDist, pathInDist } from '${anchor}'` }
      })
    },
  }
}

/** @param {string} path */
function textOf(path) {
  return readFileSync(join(root, path), 'utf8')
}

// @ts-check
/**
 * Joins the linked files that an embedded store loads into one file for each layer, across packages, because Node pays
 * for each file and for each import between two files. Design: docs/decisions/packaging.md
 *
 * A joined file keeps its path and re-exports from its layer, so every importer still gets the one instance of it.
 * The client's files are not joined, since browsers load them, nor are files that use their own location.
 */

import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve, sep } from 'node:path'
import { build } from 'esbuild'
import { filesBelow, root, ToolError } from '../toolchain.mjs'

/** A layer is what its files import, less the layers before it. Some commands and threads need only the first layers. */
const layers = {
  '@orbitkv/runtime': ['orbitkv/dist/config.js', '@orbitkv/log/dist/layout.js'],
  '@orbitkv/log': ['@orbitkv/log/dist/index.js'],
  '@orbitkv/store': ['@orbitkv/store/dist/index.js'],
  orbitkv: ['orbitkv/dist/index.js'],
}
const client = ['orbitkv/dist/client.js', 'orbitkv/dist/react.js', '@orbitkv/client/dist/index.js']
const staticImport = /(?:\bfrom|^import) "(\.[^"]+)";$/gm
const anyImport = /(?:\bfrom |\bimport[ (])"(\.[^"]+)"/g

/** @param {string} bundle relative to the root */
export async function joinLayers(bundle) {
  const inBundle = (/** @type {string} */ path) => join(root, bundle, path)
  const separate = reachable(client.map(inBundle), anyImport)
  /** @type {Set<string>} */
  const joined = new Set()
  for (const [name, entries] of Object.entries(layers)) {
    const files = [...reachable(entries.map(inBundle), staticImport)].filter(
      (file) => !separate.has(file) && !joined.has(file) && !readFileSync(file, 'utf8').includes('import.meta'),
    )
    const layer = inBundle(`${name}/dist/joined.js`)
    for (const file of files) joined.add(file)
    await writeLayer(layer, files, joined)
    separate.add(layer)
  }
  for (const entry of filesBelow('dist/exports')) if (entry.endsWith('.js')) checkVersionFirst(join(root, entry))
}

/** Joining reorders imports, and an old Node would fail before it reaches node-version.ts. @param {string} entry */
function checkVersionFirst(entry) {
  const text = readFileSync(entry, 'utf8')
  const files = reachable([join(entry, '..', text.split("'")[1] ?? '')], staticImport)
  const check = [...files].find((file) => readFileSync(file, 'utf8').includes('orbitkv needs Node'))
  if (check !== undefined) writeFileSync(entry, `import '${specifierOf(check, entry)}'\n${text}`)
}

/** @param {string} layer @param {string[]} files @param {Set<string>} joined these files, and those of earlier layers */
async function writeLayer(layer, files, joined) {
  const names = await Promise.all(files.map(exportsOf))
  const reexports = files.map((file, index) => {
    return `export { ${names[index].map((name) => `${name} as ${name}$${index}`)} } from "${specifierOf(file, layer)}";`
  })
  await build({
    stdin: { contents: reexports.join('\n'), resolveDir: dirname(layer) },
    absWorkingDir: root,
    outfile: layer,
    bundle: true,
    format: 'esm',
    platform: 'node',
    packages: 'external',
    plugins: [
      {
        name: 'only-joined-files',
        setup(plugin) {
          plugin.onResolve({ filter: /^\./ }, ({ path, resolveDir, kind }) => {
            const file = resolve(resolveDir, path)
            if (kind === 'import-statement' && joined.has(file)) return { path: file }
            return { path: specifierOf(file, layer), external: true }
          })
        },
      },
    ],
  })
  for (const [index, file] of files.entries()) {
    const list = names[index].map((name) => `${name}$${index} as ${name}`)
    writeFileSync(file, `export { ${list.join(', ')} } from "${specifierOf(layer, file)}";\n`)
  }
}

/** @param {string} file */
async function exportsOf(file) {
  if (/^export \* from/m.test(readFileSync(file, 'utf8'))) throw new ToolError(`${file} must name its exports`)
  const { metafile } = await build({ entryPoints: [file], format: 'esm', write: false, metafile: true })
  return Object.values(metafile.outputs).flatMap((output) => output.exports)
}

/** @param {string[]} entries @param {RegExp} pattern the imports to follow */
function reachable(entries, pattern) {
  const files = new Set(entries)
  for (const file of files) {
    for (const [, path = ''] of readFileSync(file, 'utf8').matchAll(pattern)) files.add(join(file, '..', path))
  }
  return files
}

/** @param {string} file @param {string} importer */
function specifierOf(file, importer) {
  return `./${relative(dirname(importer), file).replaceAll(sep, '/')}`
}

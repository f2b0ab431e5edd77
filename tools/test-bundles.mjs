// @ts-check
/**
 * Bundles each package for the tests, which start over a thousand processes. A server is about 700 source
 * files, and Node's cost per file is most of its start. fast-start.mjs loads a bundle in place of a package's entry.
 *
 * Packages stay separate, so each still has one instance, and `import.meta` keeps the location of its source file.
 * A test inside a package loads that package from source, and tests/packages runs what is published.
 */

import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { filesBelow, readJson, root, workspacePackages } from './toolchain.mjs'

/** Entries that are loaded by path rather than through `exports`. @type {Record<string, string[]>} */
const programs = { 'apps/node': ['src/main.ts', 'src/server/workers/thread.ts'] }

/** Resolves to the path of a JSON file that maps the URL of each entry to the URL of its bundle. */
export async function writeTestBundles() {
  const { build, stop } = await import('esbuild')
  const outdir = join(root, '.cache', 'bundles')
  mkdirSync(outdir, { recursive: true })
  // The folder is not emptied first, because another run of the tests may be using it.
  const stale = new Set(filesBelow('.cache/bundles').filter((path) => path.endsWith('.js')))
  /** @type {Record<string, string>} */
  const bundles = {}
  for (const { folder } of workspacePackages().filter((one) => one.hasSource)) {
    const exported = Object.values(readJson(join(root, folder, 'package.json')).exports).map(
      (one) => one['orbit-source'],
    )
    const entries = [...exported, ...(programs[folder] ?? [])].filter((path) => path?.endsWith('.ts'))
    const { metafile } = await build({
      absWorkingDir: root,
      metafile: true,
      entryPoints: entries.map((path) => join(root, folder, path)),
      outbase: root,
      outdir,
      chunkNames: `${folder}/[name]-[hash]`,
      bundle: true,
      splitting: true,
      treeShaking: false,
      format: 'esm',
      platform: 'node',
      packages: 'external',
      plugins: [sourceLocations],
    })
    for (const path of Object.keys(metafile.outputs)) stale.delete(path)
    for (const path of entries) {
      bundles[urlOf(root, folder, path)] = urlOf(outdir, folder, path.replace(/\.ts$/, '.js'))
    }
  }
  await stop()
  for (const path of stale) rmSync(join(root, path), { force: true })
  const index = join(outdir, 'index.json')
  writeFileSync(index, JSON.stringify(bundles))
  return index
}

/** @type {import('esbuild').Plugin} */
const sourceLocations = {
  name: 'source-locations',
  setup(build) {
    build.onLoad({ filter: /\.ts$/ }, ({ path }) => {
      /** @type {Record<string, string>} */
      const meta = { url: urlOf(path), filename: path, dirname: dirname(path) }
      const located = /\bimport\.meta\.(url|filename|dirname)\b/g
      return {
        contents: readFileSync(path, 'utf8').replace(located, (_, name) => JSON.stringify(meta[name])),
        loader: 'ts',
      }
    })
  },
}

/** @param {string[]} parts */
function urlOf(...parts) {
  return pathToFileURL(resolve(...parts)).href
}

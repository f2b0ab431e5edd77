/** Bundles the console. As a script, it writes the files to build/. */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { build, stop } from 'esbuild'

const here = import.meta.dirname

export async function bundle() {
  const licenses = ['preact', 'uplot'].map((name) =>
    readFileSync(new URL('LICENSE', import.meta.resolve(`${name}/package.json`))),
  )
  const { outputFiles } = await build({
    absWorkingDir: here,
    entryPoints: [{ in: 'main.tsx', out: 'console' }, { in: 'style.css', out: 'console' }, 'index.html', 'icon.svg'],
    loader: { '.html': 'copy', '.svg': 'copy' },
    footer: { js: `/* Contains Preact and uPlot.\n\n${licenses.join('\n')}*/` },
    outdir: '../build',
    format: 'esm',
    conditions: ['orbit-source'],
    bundle: true,
    minify: true,
    write: false,
  }).finally(() => void stop())
  return Object.fromEntries(outputFiles.map(({ path, contents }) => [basename(path), contents]))
}

if (process.argv[1] === import.meta.filename) {
  mkdirSync(join(here, '../build'), { recursive: true })
  for (const [name, contents] of Object.entries(await bundle())) writeFileSync(join(here, '../build', name), contents)
}

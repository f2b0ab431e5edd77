/**
 * `npm run test:platforms [-- PLATFORM...] [--tarball FILE]`: tests the packed package on this machine (`native`), on arm64
 * under qemu and on Windows under Wine, with no compiler on the PATH. Then each platform reads the stores that all of them wrote.
 *
 * Without `--tarball` it cross-builds the addons and packs the checkout. `TEST_FILTER` selects tests by name.
 */

import { execFileSync, spawnSync } from 'node:child_process'
import { closeSync, cpSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { buildPrebuilds } from '@orbitkv/native/build'
import { build } from 'esbuild'
import { onPath } from '../../tools/debian.mjs'
import { npmOutput } from '../packages/npm.ts'
import { root } from '../support/files.ts'
import { cache, type Platform, platforms, project } from './platforms.ts'

const goldenTests = ['backup/src', 'engine-log/src', 'engine-log/src/checkpoint'].map(
  (at) => `storage/${at}/golden.test.ts`,
)
const suiteMsMax = 30 * 60_000
const { values, positionals } = parseArgs({ options: { tarball: { type: 'string' } }, allowPositionals: true })
const names = positionals.length > 0 ? positionals : Object.keys(platforms)
const unknown = names.find((name) => !Object.hasOwn(platforms, name))
if (unknown !== undefined) throw new Error(`${unknown} is not one of ${Object.keys(platforms).join(', ')}`)

const started = new Map<string, Platform>()
for (const name of names) started.set(name, await platforms[name]())
const tarball = values.tarball === undefined ? await pack() : resolve(values.tarball)
await install(tarball)
const failed: string[] = []
for (const suites of [['contract-suite.mjs', 'package-suite.mjs'], ['exchange-suite.mjs']]) {
  for (const [name, platform] of started) {
    failed.push(...suites.filter((suite) => !passes(name, platform, suite)).map((suite) => `${suite} on ${name}`))
  }
}
for (const platform of started.values()) platform.stop?.()
if (failed.length === 0) rmSync(project, { recursive: true })
console.log(failed.length === 0 ? `passed on ${names.join(', ')}` : `failed: ${failed.join(', ')}`)
process.exitCode = failed.length === 0 ? 0 : 1

async function pack(): Promise<string> {
  if (process.env.ZIG === undefined && !onPath('zig')) {
    process.env.ZIG = join(cache, 'zig', 'bin', 'zig')
    if (spawnSync(process.env.ZIG, ['version']).status !== 0)
      execFileSync('micromamba', ['create', '-y', '-p', join(cache, 'zig'), '-c', 'conda-forge', 'zig=0.15'])
  }
  const problem = buildPrebuilds()
  if (problem !== undefined) throw new Error(problem)
  mkdirSync(cache, { recursive: true })
  return join(cache, JSON.parse(await npmOutput(['pack', '--json', '--pack-destination', cache], root))[0].filename)
}

async function install(tarball: string): Promise<void> {
  rmSync(project, { recursive: true, force: true })
  mkdirSync(project, { recursive: true })
  writeFileSync(join(project, 'package.json'), '{ "private": true, "type": "module" }')
  await npmOutput(['install', '--prefer-offline', '--no-audit', '--no-fund', tarball], project)
  for (const folder of ['fixtures', 'docs/formats'])
    cpSync(join(root, folder), join(project, folder), { recursive: true })
  for (const suite of ['package-suite.mjs', 'exchange-suite.mjs'])
    cpSync(join(import.meta.dirname, suite), join(project, suite))
  await bundleContractSuite()
}

/** The package leaves the test suites out, so they are bundled from source. What they import comes from the package where it is there. */
async function bundleContractSuite(): Promise<void> {
  const entries = [...goldenTests, 'tests/platforms/contract-suite.ts']
  await build({
    stdin: { contents: entries.map((file) => `import './${file}'`).join('\n'), resolveDir: root },
    outfile: join(project, 'contract-suite.mjs'),
    bundle: true,
    format: 'esm',
    platform: 'node',
    conditions: ['orbit-source'],
    plugins: [
      {
        name: 'installed',
        setup(plugin) {
          plugin.onResolve({ filter: /^@orbitkv\// }, ({ path }) => {
            // Of the simulation, the package has only the clock.
            if (path === '@orbitkv/runtime/simulated') return undefined
            const [, name, ...subpath] = path.split('/')
            const folder = `./node_modules/orbitkv/dist/node_modules/@orbitkv/${name}`
            const { exports } = JSON.parse(readFileSync(join(project, folder, 'package.json'), 'utf8'))
            const file = `${folder}/${exports[['.', ...subpath].join('/')].default}`
            return existsSync(join(project, file)) ? { path: file, external: true } : undefined
          })
          // The engine's suites must share its state with the installed engines.
          plugin.onResolve({ filter: /^\.\.\// }, ({ resolveDir }) =>
            resolveDir === join(root, 'storage/engine/src/suite')
              ? plugin.resolve('@orbitkv/engine', { kind: 'import-statement', resolveDir })
              : undefined,
          )
          // A module keeps its place relative to fixtures/.
          plugin.onLoad({ filter: /\.ts$/ }, ({ path }) => {
            const at = (file: string) => `new URL('./${relative(root, file).replaceAll('\\', '/')}', import.meta.url)`
            const contents = readFileSync(path, 'utf8').replace(/import\.meta\.(url|dirname)/g, (_, name) =>
              name === 'url'
                ? `${at(path)}.href`
                : `process.getBuiltinModule('url').fileURLToPath(${at(dirname(path))})`,
            )
            return { contents, loader: 'ts' }
          })
        },
      },
    ],
  })
}

function passes(name: string, { command, env }: Platform, suite: string): boolean {
  console.log(`${suite} on ${name}`)
  // Under Wine, Node cannot write to a pipe of the host.
  const log = join(project, `${suite}.${name}.log`)
  const output = openSync(log, 'w')
  const { SystemRoot, TEMP, HOME, TEST_FILTER } = process.env
  const flags = ['--test-reporter=spec', ...(TEST_FILTER ? [`--test-name-pattern=${TEST_FILTER}`] : [])]
  const { status } = spawnSync(command[0], [...command.slice(1), ...flags, suite], {
    cwd: project,
    env: { SystemRoot, TEMP, HOME, PATH: join(project, 'no-programs'), TEST_PLATFORM: name, ...env },
    stdio: ['ignore', output, output],
    timeout: suiteMsMax,
  })
  closeSync(output)
  const lines = readFileSync(log, 'utf8').split('\n')
  console.log(lines.filter((line) => status !== 0 || /^ℹ (pass|skipped)/.test(line)).join('\n'))
  return status === 0
}

/**
 * `npm run test:install [-- TARBALL]`: the packed package installs and runs with the newest package managers at their
 * default settings, and beside any version of its optional peers.
 */

import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { readJson } from '../../tools/toolchain.mjs'
import { Collector } from '../monitoring/collector.ts'
import { root } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { npmOutput, output } from './npm.ts'

const top = mkdtempSync(join(tmpdir(), 'orbit-managers-'))
process.on('exit', () => rmSync(top, { recursive: true, force: true }))
const quiet = ['--no-audit', '--no-fund']
const tarball = process.argv[2] === undefined ? await pack() : resolve(process.argv[2])
const registry = (await npmOutput(['config', 'get', 'registry'], top)).trim()
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(npm_|INIT_CWD|CI$)/i.test(name))),
  // Not every manager reads npm's settings.
  npm_config_registry: registry,
  pnpm_config_registry: registry,
  YARN_REGISTRY: registry,
}
const yarnEnv = {
  ...env,
  YARN_REGISTRY: undefined,
  YARN_NPM_REGISTRY_SERVER: registry,
  YARN_UNSAFE_HTTP_WHITELIST: new URL(registry).hostname,
  YARN_GLOBAL_FOLDER: join(top, 'yarn-cache'),
  YARN_ENABLE_TELEMETRY: '0',
}

async function pack(): Promise<string> {
  return join(top, JSON.parse(await npmOutput(['pack', '--json', '--pack-destination', top], root))[0].filename)
}

function newProject(name: string, dependencies: Record<string, string> = {}): string {
  const folder = join(top, name.replaceAll(/\W/g, '-'))
  mkdirSync(folder)
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, type: 'module', dependencies }))
  return folder
}

/** Loads every part that needs a third-party dependency, or a part of `node:fs` that Yarn replaces. */
const program = `
  for (const name of ['actors', 'client', 'level']) await import('orbitkv/' + name)
  const store = await (await import('orbitkv')).open('data', { backend: 'lsm_tree' })
  await store.put('greeting', 'hello')
  await store.compact()
  await store.backup('backups')
  await store.close()
  const fs = await import('node:fs')
  const cleaned = await (await import('orbitkv')).open('cleaned')
  await cleaned.put('greeting', 'hello')
  for (const path of fs.globSync('cleaned/**/*.log')) fs.rmSync(path)
  await cleaned.close().catch(() => {})
  for (const [i, path] of fs.globSync('cleaned/**/*.log').entries()) fs.linkSync(path, 'link-' + i)
  await (await (await import('orbitkv')).open('cleaned')).close()
  const refused = await (await import('orbitkv/orders')).connectOrders('not a URL').catch((error) => error)
  if (!refused.code?.includes('.')) throw refused`

const managers = {
  npm: { from: 'npm', command: 'npm', run: ['exec', '--no', '--'], env },
  pnpm: { from: 'pnpm', command: 'pnpm', run: ['exec'], env },
  'Yarn 1': { from: 'yarn', command: 'yarn', run: ['--silent'], env },
  Yarn: { from: '@yarnpkg/cli-dist', command: 'yarn', run: [], env: yarnEnv },
  Bun: { from: 'bun', command: 'bun', run: ['run'], env },
}

/** Installs the newest version of a manager, and returns a function that runs it in a project. */
async function managerFor(folder: string, { from, command, env }: (typeof managers)[keyof typeof managers]) {
  const home = newProject(`manager of ${basename(folder)}`)
  // The scripts of pnpm and Bun put their own binaries in place.
  await npmOutput(
    ['install', ...quiet, '--no-ignore-scripts', `--allow-scripts=${from}`, `${from}@latest`],
    home,
  ).catch(() => npmOutput(['install', ...quiet, '--no-ignore-scripts', `${from}@latest`], home))
  return (...args: string[]) => output(join(home, 'node_modules/.bin', command), args, folder, env)
}

for (const [name, settings] of Object.entries(managers)) {
  test(`it installs and runs with the newest ${name}`, async (t) => {
    const { run } = settings
    const folder = newProject(name)
    const manager = await managerFor(folder, settings)
    t.diagnostic(`${name} ${(await manager('--version')).trim()}`)
    await manager('add', name === 'Yarn' ? `orbitkv@file:${tarball}` : tarball, 'hyparquet', 'hyparquet-writer')
    writeFileSync(join(folder, 'program.js'), program)
    if (name === 'Yarn') await manager('node', 'program.js')
    else await output(process.execPath, ['program.js'], folder, {})
    assert.equal((await manager(...run, 'orbit', 'get', 'greeting')).trim(), 'hello')
    assert.equal((await manager(...run, 'orbit', 'get', 'greeting', '--data=cleaned')).trim(), 'hello')
    // The package must find the application's optional peers.
    await manager(...run, 'orbit', 'export', 'keys.parquet')
    for (const action of ['export', 'import']) await manager(...run, 'orbit', action, 'keys.csv')
    assert.match(await manager(...run, 'orbit', 'plan', '--preset', 'orbit-1pb'), /nodes/)
  })
}

test('pnpm installs the last commit from its git URL, and fails unless it may build it', async () => {
  const url = `git+${pathToFileURL(root).href}#${(await output('git', ['rev-parse', 'HEAD'], root, env)).trim()}`
  const folder = newProject('pnpm from git')
  const pnpm = await managerFor(folder, managers.pnpm)
  const add = () => pnpm('add', '--store-dir', join(top, 'pnpm-store'), url)
  await assert.rejects(add(), /allowBuilds/)
  writeFileSync(join(folder, 'pnpm-workspace.yaml'), `allowBuilds:\n  "orbitkv@${url}": true\n`)
  await add()
  writeFileSync(join(folder, 'program.js'), program)
  await output(process.execPath, ['program.js'], folder, {})
  assert.equal((await pnpm('exec', 'orbit', 'get', 'greeting')).trim(), 'hello')
})

for (const peer of Object.keys(readJson(join(root, 'package.json')).peerDependenciesMeta)) {
  test(`it installs beside the oldest and the newest major version of ${peer}`, async () => {
    const all: string[] = [JSON.parse(await npmOutput(['view', peer, 'versions', '--json'], top))].flat()
    const versions = all.filter((version) => !version.includes('-'))
    const oldest = versions.findLast((version) => version.split('.')[0] === versions[0].split('.')[0]) as string
    for (const version of new Set([oldest, versions.at(-1) as string])) {
      const folder = newProject(`${peer} ${version}`, { [peer]: version })
      await npmOutput(['install', '--package-lock-only', ...quiet, tarball], folder)
      assert.equal(readJson(join(folder, 'package-lock.json')).packages[`node_modules/${peer}`].version, version)
    }
  })
}

test('it installs beside peers of older versions that depend on each other', async () => {
  const folder = newProject('older', {
    '@opentelemetry/api': '~1.9.0',
    '@opentelemetry/resources': '^2.0.0',
    react: '^17',
  })
  await npmOutput(['install', '--package-lock-only', ...quiet], folder)
  await npmOutput(['install', '--package-lock-only', ...quiet, tarball], folder)
  assert.match(
    readJson(join(folder, 'package-lock.json')).packages['node_modules/@opentelemetry/api'].version,
    /^1\.9\./,
  )
})

test('a peer of an unsupported version is refused when it is needed, and the advised command helps', async () => {
  const folder = newProject('old lmdb', { lmdb: '^2.9.0' })
  await npmOutput(['install', '--ignore-scripts', ...quiet, tarball], folder)
  const opening = `const { open } = await import('orbitkv')
    console.log(await open('data', { backend: 'btree' }).then((store) => store.close(), (error) => error.message))`
  const open = () => output(process.execPath, ['--input-type=module', '-e', opening], folder, {})
  const [, advised] =
    /lmdb 2\.\S+ is installed.*npm install "(.*)"/.exec(await open()) ?? assert.fail('it was accepted')
  assert.ok(!existsSync(join(folder, 'data')))
  await npmOutput(['install', '--ignore-scripts', ...quiet, advised], folder)
  assert.equal(await open(), 'undefined\n')
})

const sdks = {
  'the first SDK 2': {
    api: '1.9.0',
    resources: '2.0.0',
    'sdk-trace-base': '2.0.0',
    'exporter-trace-otlp-proto': '0.200.0',
  },
  'the last SDK 2': { api: '^1.9.0', resources: '^2', 'sdk-trace': '^2', 'exporter-trace-otlp-proto': '<0.300.0' },
}
for (const [name, versions] of Object.entries(sdks)) {
  test(`traces are exported with ${name} of OpenTelemetry`, async (t) => {
    const dependencies = Object.entries(versions).map(([part, version]) => [`@opentelemetry/${part}`, version])
    const folder = newProject(name, Object.fromEntries(dependencies))
    await npmOutput(['install', '--ignore-scripts', ...quiet, tarball], folder)
    const collector = await new Collector().start()
    t.after(() => collector.close())
    const server = await startServer(['--data', join(folder, 'data'), '--http-port=0'], {
      launcher: join(folder, 'node_modules/orbitkv/tools/package/orbit.mjs'),
      nodeFlags: [],
      env: { ORBIT_MONITORING_TRACES_ENDPOINT: collector.url },
    })
    t.after(() => server.stop())
    const headers = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01` }
    await fetch(`${server.listeners.http.url}/v1/kv/greeting`, { method: 'PUT', body: 'hello', headers })
    assert.match((await collector.trace('a'.repeat(32), 1))[0].name, /^http /)
  })
}

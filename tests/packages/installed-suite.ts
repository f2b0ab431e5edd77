/** Tests of the `orbitkv` package installed in an empty directory, by any installation method. */

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { after, before, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { build } from 'esbuild'
import { importsOf } from '../../tools/tidy/repository.ts'
import { pinnedNode, readJson, root, toolEnvironment } from '../../tools/toolchain.mjs'
import { manualSuite } from './manual-suite.ts'
import { npmOutput, output } from './npm.ts'

const node = pinnedNode()
const env = { PATH: [dirname(node), process.env.PATH].join(delimiter) }
const subpaths = Object.keys(readJson(join(root, 'apps/orbitkv/package.json')).exports)
const entryPoints = [...subpaths, './level']
  .filter((path) => path !== './package.json')
  .map((path) => `orbitkv${path.slice(1)}`)

const typedProgram = `
  import { jsonOf, open, utf8 } from 'orbitkv'
  import { OrbitLevel } from 'orbitkv/level'
  export const store = await open('./typed')
  export const value: Uint8Array | undefined = store.get('key')
  // @ts-expect-error a key is text or bytes
  await store.put({}, 'Ada')
  const users = store.keyspace('users', { key: utf8, value: jsonOf<{ age: number }>(), indexes: { byAge: { by: (user) => user.age } } })
  export const oldest: number | undefined = users.index('byAge').get(36)?.value.age
  // @ts-expect-error it has no such index
  users.index('byName')
  export const found: object | undefined = await new OrbitLevel<string, object>('./level', { valueEncoding: 'json' }).get('key')
  export async function respond(client: import('orbitkv/client').Client): Promise<Response> {
    let bytes = await client.get('key')
    bytes ??= store.get('key')
    // @ts-expect-error the value is bytes
    bytes?.toUpperCase()
    const exact: Uint8Array<ArrayBuffer> | undefined = await client.get('key')
    return new Response(bytes ?? exact)
  }`

/** `specifier` returns what to pass to `npm install`. `isThorough` is for runs outside `test:system`. */
export function installedSuite(specifier: (folder: string) => Promise<string>, { isThorough = false } = {}): void {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-install-'))
  const command = (name: string): string => join(folder, 'node_modules/.bin', name)
  const orbit = (...args: string[]): Promise<string> => output(command('orbit'), args, folder, env)
  const evaluate = (code: string, runtime = node): Promise<string> =>
    output(runtime, ['--input-type=module', '-e', code], folder, env)
  let files: string[] = []

  before(async () => {
    writeFileSync(join(folder, 'package.json'), '{ "private": true, "type": "module" }\n')
    await npmOutput(['install', '--prefer-offline', '--no-audit', '--no-fund', await specifier(folder)], folder)
    files = readdirSync(join(folder, 'node_modules'), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
  })
  after(() => rmSync(folder, { recursive: true, force: true }))

  test('it takes under 48 MiB in 4 KiB blocks with its dependencies, without a Node binary, tests or documentation generators', () => {
    const bytes = files.reduce((sum, file) => sum + Math.ceil(statSync(file).size / 4096) * 4096, 0)
    assert.ok(bytes < 48 * MiB, `${bytes} bytes`)
    const unwanted = /\/bin\/node$|@orbitkv\/.*(\.test\.|suite|\/docs\.js|\/documentation\.js)/
    assert.deepEqual(
      files.filter((file) => unwanted.test(file)),
      [],
    )
    const testSupport = /\b(SimulatedDisk|SimulatedNetwork|sourceDocuments)\b/
    assert.deepEqual(
      files.filter((file) => /@orbitkv\/.*\.js$/.test(file) && testSupport.test(readFileSync(file, 'utf8'))),
      [],
    )
  })

  test('no package has an install script, and only those that would need one are copied into ours', () => {
    const inside = readdirSync(join(folder, 'node_modules/orbitkv/dist/node_modules'))
    assert.deepEqual(inside, ['@grpc', '@orbitkv', 'etcd3', 'orbitkv', 'protobufjs'])
    assert.ok(existsSync(join(folder, 'node_modules/hono/package.json')))
    const { packages } = readJson(join(folder, 'package-lock.json'))
    assert.deepEqual(
      Object.keys(packages).filter((path) => packages[path].hasInstallScript),
      [],
    )
  })

  test('the copied packages load', async () => {
    const program = `const { Etcd3 } = await import('./node_modules/orbitkv/dist/node_modules/etcd3/lib/index.js')
      console.log(typeof Etcd3, typeof (await import('orbitkv/orders')).connectOrders)`
    assert.equal(await evaluate(program), 'function function\n')
  })

  test('no module imports a file that was left out', () => {
    for (const file of files.filter((path) => /@orbitkv\/[^/]+\/dist\/.*\.js$/.test(path))) {
      for (const path of importsOf(readFileSync(file, 'utf8')).filter((one) => one.startsWith('.'))) {
        assert.ok(existsSync(join(dirname(file), path)), `${file} imports ${path}`)
      }
    }
  })

  manualSuite({ folder, env }, { isThorough })

  test('every entry point can be required and has types', async () => {
    // React is an optional peer, which only `orbitkv/react` needs.
    symlinkSync(join(root, 'node_modules/react'), join(folder, 'node_modules/react'))
    const loads = `${JSON.stringify(entryPoints)}.every((name) => Object.keys(require(name)).length > 0)`
    assert.equal(await output(node, ['--input-type=commonjs', '-p', loads], folder, env), 'true\n')
    const program = [...entryPoints.map((name, index) => `export * as entry${index} from '${name}'`), typedProgram]
    writeFileSync(join(folder, 'typed.ts'), program.join('\n'))
    const flags = [
      '--strict',
      '--declaration',
      '--noEmit',
      '--module',
      'nodenext',
      '--target',
      'es2023',
      '--types',
      'node',
    ]
    const compiler = join(root, 'node_modules/typescript/bin/tsc')
    await output(node, [compiler, ...flags, '--typeRoots', join(root, 'node_modules/@types'), 'typed.ts'], folder, env)
    // A page's project has no types of Node.
    writeFileSync(join(folder, 'page.ts'), "export * from 'orbitkv/client'")
    await output(
      node,
      [compiler, '--strict', '--noEmit', '--module', 'preserve', '--types', '', 'page.ts'],
      folder,
      env,
    )
  })

  const hasAddon = existsSync(join(root, 'foundation/native/build'))
  test('the addon loads', { skip: !hasAddon && 'needs a C compiler' }, async () => {
    const loaded = `process.report.getReport().sharedObjects.some((path) => path.includes('@orbitkv/native/prebuilds/'))`
    assert.equal(await evaluate(`import 'orbitkv'; console.log(${loaded})`), 'true\n')
  })

  test('there is no install script, and a platform without a prebuilt addon builds it on first use', {
    skip: !hasAddon && 'needs a C compiler',
  }, async () => {
    const installed = join(folder, 'node_modules/orbitkv')
    const { scripts } = readJson(join(installed, 'package.json'))
    assert.deepEqual(
      Object.keys(scripts).filter((name) => /^(pre|post)?install$/.test(name)),
      [],
    )
    rmSync(join(installed, 'dist/node_modules/@orbitkv/native/prebuilds'), { recursive: true })
    const args = ['-e', `import('orbitkv').then(({ open }) => open('./built')).then((store) => store.close())`]
    const run = (more: object) => spawnSync(node, args, { cwd: folder, env: { ...env, ...more }, encoding: 'utf8' })
    const without = run({ CC: 'no-such-compiler' })
    assert.match(without.stderr, /^orbitkv: using the plain JavaScript disk.*no C compiler[^\n]*\n$/)
    const { status, stderr } = run({})
    assert.deepEqual([without.status, status, stderr], [0, 0, ''])
  })

  test('an embedded store loads few files and bytes, and its stack traces name functions', async () => {
    const program = `const sizes = []
      ;(await import('node:module')).registerHooks({ load: (url, context, next) => {
        const loaded = next(url, context)
        if (url.startsWith('file:')) sizes.push(loaded.source?.length ?? 0)
        return loaded
      } })
      const store = await (await import('orbitkv')).open('./few'); await store.put('a', 'b'); await store.close()
      const files = sizes.length, bytes = sizes.reduce((sum, size) => sum + size)
      try { store.get('key') } catch ({ stack }) { console.log(JSON.stringify({ files, bytes, stack })) }`
    const { files, bytes, stack } = JSON.parse(await evaluate(program))
    assert.ok(files < 20, `${files} files`)
    assert.ok(bytes < 1.5 * MiB, `${bytes} bytes`)
    assert.match(stack, /\.get \(.*@orbitkv\/store\//)
  })

  test('the example files and orbitkv/level are in the package', async () => {
    const program = `import { OrbitLevel } from 'orbitkv/level'; import { statSync } from 'node:fs'
      for (const name of ['orders.proto', 'orders.toml']) statSync(new URL(import.meta.resolve('orbitkv/' + name)))
      const db = new OrbitLevel('./level'); await db.put('a', '1'); console.log(await db.get('a')); await db.close()
      const store = await (await import('orbitkv')).open('./level'); console.log(store.has('a')); await store.close()`
    assert.equal(await evaluate(program), '1\ntrue\n')
  })

  test('the client bundles for Node, as an ES module and as CommonJS', async () => {
    const stdin = { contents: "export { connect } from 'orbitkv/client'", resolveDir: folder }
    const bundles = ['whole.mjs', 'whole.cjs']
    for (const name of bundles) {
      const format = name.endsWith('.mjs') ? 'esm' : 'cjs'
      await build({
        stdin,
        outfile: join(folder, name),
        bundle: true,
        platform: 'node',
        format,
        logLevel: 'error',
      })
    }
    const program = `const store = await (await import('orbitkv')).open('./bundled', { share: true })
      process.emitWarning = (_, { code }) => console.log(code)
      for (const name of ${JSON.stringify(bundles)}) {
        const client = await (await import('./' + name)).connect('./bundled')
        await client.put('by', name); console.log(String(Buffer.from(store.get('by')))); await client.close()
      }
      await store.close()`
    assert.equal(await evaluate(program), 'whole.mjs\nwhole.cjs\n')
  })

  test('the command has two names and finds its assets', async () => {
    const { version } = readJson(join(root, 'package.json'))
    assert.equal(await output(command('orbitkv'), ['--version'], folder, env), `orbit ${version}\n`)
    const viaNpx = await npmOutput(['exec', '--no', '--', 'orbit', '--version'], folder, toolEnvironment(node))
    assert.equal(viaNpx, `orbit ${version}\n`)
    assert.match(await orbit('plan', '--preset', 'orbit-1pb'), /nodes/)
  })

  test('orbit serve takes an import on two workers and stops cleanly', async (t) => {
    const args = ['serve', '--data', 'served', '--workers', '2', '--redis-port', '0', '--metrics-port', '0', '--json']
    const server = spawn(command('orbit'), args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'inherit'] })
    t.after(() => server.kill('SIGKILL'))
    const exited = once(server, 'exit')
    const [ready] = await Promise.race([once(createInterface(server.stdout), 'line'), exited])
    const url = `redis://127.0.0.1:${JSON.parse(ready).redis.port}`
    writeFileSync(join(folder, 'users.csv'), 'id,name\n7,Ada\n')
    await orbit('import', 'users.csv', '--key', 'id', '--value', 'name', '--url', url)
    assert.equal((await orbit('get', '7', '--url', url)).trim(), 'Ada')
    server.kill('SIGTERM')
    assert.deepEqual(await exited, [0, null])
  })

  test('actors run embedded and served, and the client calls them', async (t) => {
    const definition = [
      `import { defineActor } from 'orbitkv/actors'`,
      `export const Counter = defineActor({ name: 'counter', state: () => ({ n: 0 }),`,
      `  methods: { add: (ctx, by: number) => (ctx.state.n += by) } })`,
    ]
    writeFileSync(join(folder, 'counter.ts'), definition.join('\n'))
    const embedded = `import { openActors } from 'orbitkv/actors'; import { Counter } from './counter.ts'
      const actors = await openActors('counters', { actors: [Counter] })
      console.log(await actors.get(Counter, 'a').add(2)); await actors.close()`
    assert.equal(await evaluate(embedded), '2\n')

    const ports = ['--redis-port', '0', '--http-port', '0', '--metrics-port', '0']
    const args = ['serve', '--data', 'counters', '--actors', 'counter.ts', ...ports, '--json']
    const server = spawn(command('orbit'), args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'inherit'] })
    t.after(() => server.kill('SIGKILL'))
    const [ready] = await Promise.race([once(createInterface(server.stdout), 'line'), once(server, 'exit')])
    const remote = `import { actorsOf, connect } from 'orbitkv/client'; import { Counter } from './counter.ts'
      const client = await connect('${JSON.parse(ready).http.url}')
      await client.put('key', 'value')
      console.log(new TextDecoder().decode(await client.get('key')), await actorsOf(client).get(Counter, 'a').add(3)); await client.close()`
    assert.equal(await evaluate(remote), 'value 5\n')
  })

  test("the README's cluster command starts three nodes that share their keys", async (t) => {
    const args = ['cluster', 'dev', '--nodes', '3', '--port', '0', '--json']
    const cluster = spawn(command('orbit'), args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'inherit'] })
    t.after(() => cluster.kill())
    const exited = once(cluster, 'exit')
    const [ready] = await Promise.race([once(createInterface(cluster.stdout), 'line'), exited])
    const [first, , third] = JSON.parse(ready).nodes
    assert.ok((await fetch(`${first.http}/v1/kv/greeting`, { method: 'PUT', body: 'hello' })).ok)
    assert.equal(await (await fetch(`${third.http}/v1/kv/greeting`)).text(), 'hello')
    cluster.kill('SIGINT')
    assert.deepEqual(await exited, [0, null])
  })

  const oldNode = findOldNode()
  test('an old Node is told which version is needed', { skip: !oldNode && 'needs Node 18 or 20 on PATH' }, async () => {
    for (const entry of ['orbitkv', 'orbitkv/level']) {
      // Node 18 lacks this function, and Node 20 has it.
      const program = `delete process.getBuiltinModule; await import('${entry}').catch((error) => console.log(error.message))`
      assert.match(await evaluate(program, oldNode), /^orbitkv needs Node 22\.18 or later, but this is Node [\d.]+\n$/)
    }
    await assert.rejects(output(oldNode as string, [command('orbit')], folder, env), /too old; use Node 22\.18/)
  })
}

function findOldNode(): string | undefined {
  return (process.env.PATH ?? '')
    .split(delimiter)
    .map((folder) => join(folder, 'node'))
    .find((path) => existsSync(path) && /^v(18|20)\./.test(String(spawnSync(path, ['--version']).stdout)))
}

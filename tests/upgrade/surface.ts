/**
 * What programs can depend on, one name a line. `fixtures/released` holds the lists of the releases:
 *
 *   names.txt              commands, flags, settings, error codes and routes
 *   declarations.txt       what the entry points of the `orbitkv` package reach; see declarations.ts
 *   workspace-exports.txt  what the private packages once exported. These names stay, and the list takes no new ones.
 *
 * To record a new release, run on its commit: `node tools/run.mjs tests/upgrade/surface.ts`
 */

import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import type * as node from '@orbitkv/node'
import { textsOf } from '../cli/redis-contents.ts'
import { RawClient } from '../redis/resp.ts'
import { root } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { declarationsOf, lineOf } from './declarations.ts'
import { Installation } from './installation.ts'

type List = 'names' | 'declarations' | 'workspace-exports'

const pathOf = (list: List): string => join(root, 'fixtures/released', `${list}.txt`)

export function released(list: List): string[] {
  return readFileSync(pathOf(list), 'utf8').trimEnd().split('\n')
}

export async function namesOf(checkout: string): Promise<string[]> {
  return [...errorCodes(checkout), ...(await commandLine(checkout)), ...(await routes(checkout))]
}

export function packageExports(checkout: string): string[] {
  return globSync('{foundation,storage,cluster,products,serve,apps}/*/package.json', { cwd: checkout }).flatMap(
    (path) => {
      const { name, exports = {} } = JSON.parse(readFileSync(join(checkout, path), 'utf8'))
      return Object.entries<{ 'orbit-source'?: string }>(exports).flatMap(([subpath, { 'orbit-source': source }]) => {
        const entry = posix.join(name, subpath)
        const names = source === undefined ? [] : exportsOf(checkout, join(checkout, dirname(path), source))
        return [`entry ${entry}`, ...names.map((exported) => `export ${entry} ${exported}`)]
      })
    },
  )
}

/** Read from the source, since types do not exist at run time. The compiler checks that re-exported names exist. */
function exportsOf(checkout: string, file: string): string[] {
  const text = readFileSync(file, 'utf8').replace(/\/\*[\s\S]*?\*\//g, '')
  const declared = /^export (?:abstract |async |declare )*(?:class|const|function\*?|interface|let|type|\* as) (\w+)/gm
  const listed = matches(text, /^export (?:type )?\{([^}]*)\}/gm).flatMap((list) => matches(list, /(\w+)\s*(?:,|$)/g))
  const forwarded = matches(text, /^export (?:type )?\* from '(.*)'/gm).flatMap((from) => {
    if (from.startsWith('.')) return exportsOf(checkout, join(dirname(file), from))
    const [scope, name, subpath] = from.split('/')
    const folder = join(checkout, 'node_modules', scope, name)
    const { exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
    return exportsOf(checkout, join(folder, exports[subpath ? `./${subpath}` : '.']['orbit-source']))
  })
  return [...matches(text, declared), ...listed, ...forwarded]
}

/** A tidy rule keeps this page equal to the error tables. */
export function errorCodes(checkout: string): string[] {
  return matches(readFileSync(join(checkout, 'docs/errors.md'), 'utf8'), /^\| `(\S+)`/gm).map((code) => `error ${code}`)
}

export async function commandLine(checkout: string): Promise<string[]> {
  const { commands, exitCodes, loadConfig }: typeof node = await import(join(checkout, 'apps/node/src/index.ts'))
  const { values } = loadConfig({ env: {}, folder: checkout, args: { text: () => undefined, overrides: () => [] } })
  const withChoices = (line: string, choices: readonly string[] = []) => [line, ...choices.map((c) => `${line} ${c}`)]
  return [
    ...commands.flatMap(({ name, flags, operands }) => [
      ...withChoices(
        `command ${name}`,
        operands.flatMap(({ choices = [] }) => choices),
      ),
      ...flags.flatMap((flag) => withChoices(`flag ${name} --${flag.name}`, flag.choices)),
    ]),
    ...Object.entries(exitCodes).map(([name, { code }]) => `exit ${name} ${code}`),
    ...[...values.values()].flatMap(({ key }) => [
      ...withChoices(`setting ${key.path}`, key.setting.choices),
      ...key.aliases.map((alias) => `variable ${alias}`),
    ]),
  ]
}

async function routes(checkout: string): Promise<string[]> {
  const installation = new Installation(checkout)
  const args = ['--data', installation.data, '--http-port=0', '--orders-port=0', ...installation.productFlags]
  const server = await startServer(args, { launcher: installation.launcher })
  try {
    const response = await fetch(`${server.listeners.http.url}/v1/openapi.json`)
    const { paths } = (await response.json()) as { paths: Record<string, object> }
    const redis = await RawClient.connect(server.port)
    const redisCommands = textsOf(await redis.call('COMMAND', 'LIST'))
    redis.close()
    const calls = matches(readFileSync(join(checkout, 'serve/orders/orders.proto'), 'utf8'), /\brpc (\w+)/g)
    return [
      ...Object.entries(paths).flatMap(([path, item]) => Object.keys(item).map((method) => `route ${method} ${path}`)),
      ...redisCommands.map((name) => `redis ${name}`),
      ...calls.map((name) => `rpc ${name}`),
    ]
  } finally {
    await server.stop()
    installation.remove()
  }
}

function matches(text: string, pattern: RegExp): string[] {
  return Array.from(text.matchAll(pattern), (match) => match[1])
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const checkout = process.argv[2] ?? root
  const write = (list: List, lines: string[]) =>
    writeFileSync(pathOf(list), `${[...new Set(lines)].sort().join('\n')}\n`)
  write('names', [...released('names'), ...(await namesOf(checkout))])
  write('declarations', declarationsOf(checkout).map(lineOf))
}

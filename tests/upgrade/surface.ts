/**
 * The names that the manual shows: commands, flags, settings, error codes, routes and exports. `fixtures/released/names.txt` lists
 * those of the last release.
 *
 * To record a new release, run on its commit: `node tools/run.mjs tests/upgrade/surface.ts`
 */

import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type * as node from '@orbitkv/node'
import { textsOf } from '../cli/redis-contents.ts'
import { RawClient } from '../redis/resp.ts'
import { root } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { entryPoints, exportsOf, withProject } from './declarations.ts'
import { Installation } from './installation.ts'

const listPath = join(root, 'fixtures/released/names.txt')

export function releasedNames(): string[] {
  return readFileSync(listPath, 'utf8').trimEnd().split('\n')
}

export async function namesOf(checkout: string): Promise<string[]> {
  return [...errorCodes(checkout), ...exported(checkout), ...(await commandLine(checkout)), ...(await routes(checkout))]
}

function exported(checkout: string): string[] {
  const entries = entryPoints(checkout)
  return withProject(checkout, entries, (project) =>
    [...entries].flatMap(([entry, file]) => exportsOf(project, file).map(([name]) => `export ${entry} ${name}`)),
  )
}

/** The words in the code of the guides and examples. The generated pages of the API are no guides. */
function shownWords(checkout: string): Set<string> {
  const read = (pattern: string): string[] =>
    globSync(pattern, { cwd: checkout }).map((path) => readFileSync(join(checkout, path), 'utf8'))
  const pages = read('{README.md,docs/*.md,docs/{operating,tutorials}/*.md}')
  const code = [...pages.flatMap((page) => matches(page, /(```.*?```|`.*?`)/gs)), ...read('examples/**/*.{ts,tsx}')]
  return new Set(code.flatMap((text) => matches(text, /(\w+)/g)))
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
  const shown = shownWords(checkout)
  const names = (await namesOf(checkout)).filter((line) => !line.startsWith('export') || shown.has(line.split(' ')[2]))
  writeFileSync(listPath, `${[...new Set(names)].sort().join('\n')}\n`)
}

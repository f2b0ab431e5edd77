/** The API reference is current and complete, and its examples compile. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { entryPoints, withProject } from '../../tests/upgrade/declarations.ts'
import { root } from '../tidy/repository.ts'
import { readReference, renderPages } from './pages.ts'

const reference = readReference()
const members = [...new Set([...reference.values()].flat())]
  .flatMap((item) => [item, ...item.members.map((member) => ({ ...member, name: `${item.name}.${member.name}` }))])
  .filter((member) => !member.isDeprecated)

/** What the index page says that the examples assume. */
const assumed = `declare global {
  const store: import('orbitkv').Store
  const client: import('orbitkv/client').Client
  const actors: import('orbitkv/actors').Actors
  const orders: import('orbitkv/orders').Orders
  const users: typeof import('./Store.keyspace.mts').users
  const Counter: typeof import('./defineActor.mts').Counter
}`

test('docs/api is current; run `npm run docs:pages` if not', async () => {
  const pages = await renderPages(reference)
  const stored = readdirSync(join(root, 'docs/api')).map((file) => `docs/api/${file}`)
  assert.deepEqual(stored.sort(), Object.keys(pages).sort())
  assert.deepEqual(
    stored.filter((path) => readFileSync(join(root, path), 'utf8') !== pages[path]),
    [],
  )
})

test('every type that a public signature names can be imported', () => {
  const hidden = [...reference.values()].flat().filter(({ isExported }) => !isExported)
  assert.deepEqual(
    hidden.map(({ name, file }) => `${name} in ${file}`),
    [],
  )
})

test('every public function and method has a doc comment', () => {
  const bare = members.filter(({ isCallable, text }) => isCallable && text === '')
  assert.deepEqual(
    bare.map(({ name, file }) => `${name} in ${file}`),
    [],
  )
})

test('every example compiles, and a wrong one does not', () => {
  const programs: Record<string, string> = { 'assumed.mts': assumed, 'canary.mts': 'await users.put(1, 2)' }
  for (const { name, examples } of members) {
    for (const example of examples) {
      let file = `${name}.mts`
      while (file in programs) file = `_${file}`
      programs[file] = example
    }
  }
  const failures = withProject(
    root,
    entryPoints(root),
    ({ program, rootFiles }) =>
      rootFiles
        .filter((file) => file.endsWith('.mts'))
        .flatMap((file) => program.getSyntacticDiagnostics(file).concat(program.getSemanticDiagnostics(file)))
        .map(({ fileName, text }) => `${fileName?.split('/').at(-1)}: ${text}`),
    programs,
  )
  assert.deepEqual(
    failures.filter((failure) => !failure.startsWith('canary.mts')),
    [],
  )
  assert.equal(failures.length, 1)
})

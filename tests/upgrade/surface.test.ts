/** Every name and declaration that a release had still exists. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'
import { breaksOf, declarationsOf, entryPoints, exportsOf, lineOf, withProject } from './declarations.ts'
import { changedDeclarations } from './differences.ts'
import { namesOf, packageExports, released } from './surface.ts'

function missing(wanted: string[], present: string[]): string[] {
  const names = new Set(present)
  return wanted.filter((name) => !names.has(name))
}

test('every released command, flag, setting, error code and route still exists', async () => {
  assert.deepEqual(missing(released('names'), await namesOf(root)), [])
})

test('the private packages keep the exports of their closed list', () => {
  const exports = released('workspace-exports')
  assert.deepEqual(missing(exports, packageExports(root)), [])
  assert.equal(
    createHash('sha256').update(exports.join()).digest('hex').slice(0, 16),
    '86d3689922622a56',
    'the list was edited',
  )
})

test('the declarations of the public entry points match the release, member by member', () => {
  const breaks = breaksOf(released('declarations'), declarationsOf(root))
  const accepted = Object.keys(changedDeclarations)
  const unexplained = breaks.filter((line) => !accepted.some((start) => line.startsWith(start)))
  const unused = accepted.filter((start) => !breaks.some((line) => line.startsWith(start)))
  assert.deepEqual({ unexplained, unused }, { unexplained: [], unused: [] })
})

test('`export *` from any two entry points meets no new name with two declarations', () => {
  const entries = entryPoints(root)
  const clashes: Record<string, string> = {}
  withProject(root, entries, (project) => {
    const modules = [...entries].map(([entry, file]) => ({ entry, symbols: new Map(exportsOf(project, file)) }))
    for (const [index, one] of modules.entries()) {
      for (const { entry, symbols } of modules.slice(index + 1)) {
        const names = [...one.symbols].flatMap(([name, { id }]) => ((symbols.get(name)?.id ?? id) === id ? [] : name))
        if (names.length > 0) clashes[`${one.entry} and ${entry}`] = names.sort().join(' ')
      }
    }
  })
  // Releases gave these names different meanings. The list takes no new ones.
  assert.deepEqual(clashes, {
    'orbitkv and orbitkv/client':
      'BatchBuilder Bytes DeleteOptions Entry ExpiryOptions KeyspaceBatch KeyspaceOptions KeyspaceReader ' +
      'KeyspaceTransaction Leases MergeOptions PutOptions RangeOptions ReadOptions Reader Snapshot SnapshotOptions ' +
      'TransactOptions Transaction TypedKeyspace Watch WatchChange WatchOptions WriteOptions asDatabase',
    'orbitkv and orbitkv/records': 'Snapshot u32 u64',
    'orbitkv/actors and orbitkv/records': 'QueryOptions',
    'orbitkv/client and orbitkv/orders': 'ReadOptions',
    'orbitkv/client and orbitkv/records': 'Query Snapshot u32 u64',
  })
})

test('canary: changes that break a program are found, and compatible ones are not', (context) => {
  const file = join(temporaryFolder(context).path, 'entry.mts')
  const declare = (source: string) => {
    writeFileSync(file, source)
    return declarationsOf(root, new Map([['entry', file]]))
  }
  const before = declare(`
    interface Options { size?: number; mode: 'a' | 'b' }
    interface Handle { read(key: string): string; close(): void; readonly size: number; moved: string }
    export declare function open(options: Options): Promise<Handle>`)
  const after = declare(`
    interface Options { size: number; mode: 'a' | 'c'; path: string; extra?: string }
    interface Base { moved: string }
    interface Handle extends Base { read(key: string | number, at: number): string | undefined; readonly size: bigint; added(a: 1): void }
    export declare function open(options: Options, more?: number): Promise<Handle>`)
  assert.deepEqual(breaksOf(before.map(lineOf), after), [
    'removed Handle.close(): void',
    'removed Handle.close: an object or function',
    'removed Handle.size: number',
    'removed Options.mode: "b"',
    'removed Options.size: undefined',
    'required Handle.read(1)',
    'required Options.path',
    'widened Handle.read(): undefined',
  ])
})

/** Folders inside the largest packages import only downward, type imports included, so there is no cycle between them. */

import assert from 'node:assert/strict'
import { posix } from 'node:path'
import { test } from 'node:test'
import { fileNamed, importsOf, isTest, repositoryFiles, type SourceFile } from './repository.ts'

/** From the top down. An entry names a file, a folder (`.` is the top one), or with `/` a folder and all below it. */
const orders: Readonly<Record<string, readonly string[]>> = {
  'serve/redis/src': [
    '.',
    'server',
    'workers',
    'connection',
    'commands',
    'commands/orbit',
    'commands/types',
    'notifications',
    'scripts',
    'access',
    'core',
    'collections',
    'config.ts',
    'errors.ts',
    'protocol',
  ],
  'apps/node/src': ['main.ts', 'index.ts', 'in-process.ts', 'cli/', 'server/', 'directory/', 'config/', '.'],
}

function rankOf(source: string, path: string): number {
  const order = orders[source] ?? []
  const name = posix.relative(source, path)
  const entry = [name, posix.dirname(name), `${name.split('/')[0]}/`].find((candidate) => order.includes(candidate))
  return entry === undefined ? -1 : order.indexOf(entry)
}

function upwardImports(source: string, files: readonly SourceFile[]): string[] {
  return files
    .filter(({ path }) => path.startsWith(`${source}/`) && !isTest(path))
    .flatMap(({ path, text }) => {
      const rank = rankOf(source, path)
      if (rank < 0) return [`${path}: add its folder to the order in folders.test.ts`]
      return importsOf(text)
        .filter((name) => name.startsWith('.') && rankOf(source, posix.join(posix.dirname(path), name)) < rank)
        .map((name) => `${path}: imports ${name} from a higher folder`)
    })
}

for (const source of Object.keys(orders)) {
  test(`folders of ${source} import only downward`, () => {
    assert.deepEqual(upwardImports(source, repositoryFiles()), [])
  })
}

test('an upward type import and an unlisted folder are reported', () => {
  const files = [
    fileNamed('serve/redis/src/collections/a.ts', "import type { Call } from '../core/command.ts'"),
    fileNamed('serve/redis/src/misc/b.ts', ''),
    fileNamed('apps/node/src/server/workers/c.ts', "import type { Context } from '../../cli/context.ts'"),
  ]
  assert.equal(upwardImports('serve/redis/src', files).length, 2)
  assert.equal(upwardImports('apps/node/src', files).length, 1)
})

/** Folders of serve/redis import only downward, type imports included, so there is no cycle between them. */

import assert from 'node:assert/strict'
import { posix } from 'node:path'
import { test } from 'node:test'
import { fileNamed, importsOf, isTest, repositoryFiles, type SourceFile } from './repository.ts'

const source = 'serve/redis/src'

/** From the top down. `.` holds the entry points. */
const order = [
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
]

function rankOf(path: string): number {
  const name = posix.relative(source, path)
  return order.indexOf(order.includes(name) ? name : posix.dirname(name))
}

function upwardImports(files: readonly SourceFile[]): string[] {
  return files
    .filter(({ path }) => path.startsWith(`${source}/`) && !isTest(path))
    .flatMap(({ path, text }) => {
      if (rankOf(path) < 0) return [`${path}: add its folder to the order in redis-folders.test.ts`]
      return importsOf(text)
        .filter((name) => name.startsWith('.') && rankOf(posix.join(posix.dirname(path), name)) < rankOf(path))
        .map((name) => `${path}: imports ${name} from a higher folder`)
    })
}

test('folders of serve/redis import only downward', () => {
  assert.deepEqual(upwardImports(repositoryFiles()), [])
})

test('an upward type import and an unlisted folder are reported', () => {
  const files = [
    fileNamed(`${source}/collections/a.ts`, "import type { Call } from '../core/command.ts'"),
    fileNamed(`${source}/misc/b.ts`, ''),
  ]
  assert.equal(upwardImports(files).length, 2)
})

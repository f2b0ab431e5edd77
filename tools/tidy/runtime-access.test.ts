/**
 * Tidy rule: in the layers below apps and in apps/transfer, the clock, timers, randomness, files and sockets are accessed through
 * foundation/runtime, so that a whole cluster can run in one process from a seed. Only that package (except its simulation)
 * and the native addon access them directly. Tests are exempt.
 *
 * setImmediate and queueMicrotask only order work on the event loop. The runtime and the layers above foundation may use
 * them, with a comment that gives the reason on the same line or within the three lines before.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  fileNamed,
  importsOf,
  isTest,
  layerOf,
  linesMatching,
  repositoryFiles,
  type SourceFile,
  withoutComments,
} from './repository.ts'

const systemFolders = ['foundation/runtime/', 'foundation/native/']
/** Files and folders that may bypass the runtime, each with its reason. */
const exceptions: Readonly<Record<string, string>> = {
  'foundation/base/src/random.ts': 'seedsFor draws the seeds of long test runs from the time',
  'products/isolation/src/child/': 'it is the program of a real child process, which no simulation starts',
}
const transfer = 'apps/transfer/src/'
/**
 * The files of import and export that may import Node's modules for files and sockets, but not its clock or randomness.
 * They handle pipes, other programs' directories and TLS contexts, for which the runtime has no interface.
 */
const transferSystemFiles = [
  'export-sink.ts',
  'export.ts',
  'level-files.ts',
  'level-source.ts',
  'lmdb-source.ts',
  'lmdb-v1.ts',
  'not-exported.ts',
  'path-exists.ts',
  'rejects.ts',
  'source.ts',
  'targets/resp.ts',
].map((name) => transfer + name)
/** These use Node's HTTP stack, which the simulated network does not cover. */
const httpPackages = ['serve/http/', 'serve/client/', 'serve/grpc/', 'serve/etcd/', 'serve/metrics/']
const mayOrderTurns = ['serve/', 'products/', 'cluster/', 'storage/', 'foundation/runtime/', transfer]
/** These run inside an application's tests. */
const underFakeTimers = ['storage/', 'serve/http/', 'serve/client/', 'products/actors/']
const fakedByJest = 'calls a function that fake timers replace; use inMicrotask or afterMicrotasks'
const modules = /^(node:)?(fs|fs\/promises|net|tls|dgram|http|https|http2|dns|timers|timers\/promises)$/
const globals: readonly (readonly [RegExp, string])[] = [
  [/\bDate\.now\b|\bnew Date\(\)|\bperformance\.now\b|\bprocess\.hrtime\b/, 'reads the time'],
  [/\b(setTimeout|setInterval)\(/, 'sets a timer'],
  [/\bMath\.random\b|\brandom(Bytes|UUID|Int|FillSync)\b|\bgetRandomValues\b/, 'draws a random number'],
]
const remedy = 'bypassing foundation/runtime; use the injected runtime'

/** Finds direct access to the system where the runtime must be used. */
export function checkRuntimeAccess(files: readonly SourceFile[]): string[] {
  const bound = files.filter(({ path }) => {
    const isReal = systemFolders.some((folder) => path.startsWith(folder)) && !path.includes('/simulated/')
    return (
      path.endsWith('.ts') &&
      (![undefined, 'apps'].includes(layerOf(path)) || path.startsWith(transfer)) &&
      !isTest(path) &&
      !isReal &&
      !Object.keys(exceptions).some((prefix) => path.startsWith(prefix))
    )
  })
  return bound.flatMap((file) => [
    ...importsOf(file.text)
      .filter((specifier) => modules.test(specifier) && !httpPackages.some((folder) => file.path.startsWith(folder)))
      .filter((specifier) => specifier.includes('timers') || !transferSystemFiles.includes(file.path))
      .map((specifier) => `${file.path}: imports ${specifier}, ${remedy}`),
    ...globals.flatMap(([pattern, what]) => linesMatching(file, pattern, `${what}, ${remedy}`)),
    ...turnsWithoutReason(file),
    ...(underFakeTimers.some((folder) => file.path.startsWith(folder))
      ? linesMatching(file, /\b(queueMicrotask|process\.nextTick)\(/, fakedByJest)
      : []),
  ])
}

function turnsWithoutReason(file: SourceFile): string[] {
  const code = withoutComments(file.text).split('\n')
  const lines = file.text.split('\n')
  const hasComment = (index: number) => index >= 0 && lines[index] !== code[index]
  return code.flatMap((line, index) => {
    if (!/\b(setImmediate|queueMicrotask)\(/.test(line)) return []
    const where = `${file.path}:${index + 1}`
    if (!mayOrderTurns.some((folder) => file.path.startsWith(folder)))
      return [`${where}: setImmediate and queueMicrotask are not allowed in this layer`]
    return [0, 1, 2, 3].some((above) => hasComment(index - above))
      ? []
      : [`${where}: setImmediate or queueMicrotask needs a comment that gives the reason`]
  })
}

test('below apps, time, randomness, disk and network are accessed through the runtime', () => {
  assert.deepEqual(checkRuntimeAccess(repositoryFiles()), [])
})

test('canary: code that bypasses the runtime is found', () => {
  const bad = ['Date.now()', 'setTimeout(f, 1)', 'Math.random()', `import 'node:fs'`, `import 'node:net'`]
  for (const line of [...bad, 'setImmediate(f)', 'process.nextTick(f)']) {
    assert.equal(checkRuntimeAccess([fileNamed('storage/a/src/a.ts', line)]).length, 1, line)
  }
  assert.equal(checkRuntimeAccess([fileNamed('foundation/base/src/a.ts', '// why\nsetImmediate(f)')]).length, 1)
  assert.equal(checkRuntimeAccess([fileNamed('foundation/runtime/src/simulated/a.ts', 'Date.now()')]).length, 1)
  assert.equal(checkRuntimeAccess([fileNamed(`${transfer}a.ts`, `import 'node:fs'`)]).length, 1)
  assert.equal(checkRuntimeAccess([fileNamed(`${transfer}export.ts`, 'Date.now()')]).length, 1)
  assert.deepEqual(checkRuntimeAccess([fileNamed('foundation/runtime/src/clock.ts', 'Date.now()')]), [])
  assert.deepEqual(checkRuntimeAccess([fileNamed('storage/a/src/a.test.ts', 'Date.now()')]), [])
  assert.deepEqual(
    checkRuntimeAccess([fileNamed('storage/a/src/a.ts', '// once a turn\nsetImmediate(f)\n// Date.now()')]),
    [],
  )
})

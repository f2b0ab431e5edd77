/**
 * Tidy rule: a timer that settles a promise is `awaited`, or the process can exit while a caller waits for it. Retries use
 * `pause` or `sleep`. Nothing holds the process with an idle interval instead.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  fileNamed,
  isTest,
  layerOf,
  linesMatching,
  repositoryFiles,
  type SourceFile,
  withoutComments,
} from './repository.ts'

/** Prefixes of the paths whose waits need not hold the process, each with its reason. */
const exceptions: Readonly<Record<string, string>> = {
  'apps/node/src/server/': 'listeners hold a server',
  'apps/transfer/src/targets/resp.ts': 'the socket holds the process',
  'apps/orbitkv/src/actors.ts': 'open actors hold the process, so that reminders fire',
  'cluster/member/src/election.ts': 'listeners hold a server',
  'cluster/member/src/relay.ts': 'listeners hold a server',
  'cluster/shard/': 'listeners hold a server',
  'cluster/simulation/': 'simulated time',
  'foundation/runtime/src/simulated/': 'simulated time',
  'products/actors/src/runtime/': 'runs in a server or in open actors',
  'serve/client/src/link.ts': 'a deadline over a handshake whose socket holds the process',
  'serve/client/src/retry.ts': 'a deadline over requests and sleeps that hold the process',
  'serve/etcd/src/shard/': 'listeners hold a server',
  'serve/grpc/src/server.ts': 'listeners hold a server',
  'serve/http/src/shared-store.ts': 'only other processes wait, and they must not hold the owner',
  'serve/redis/': 'listeners hold a server',
  'storage/engine-log/src/memory/residency.ts': 'background work that nobody awaits',
  'storage/engine-table/src/scrub.ts': 'background work that nobody awaits',
  'storage/log/src/recovery/scrub.ts': 'background work that nobody awaits',
}

/** The offset and text of the arguments of each call that `opening` matches. */
function callsOf(code: string, opening: RegExp): { at: number; text: string }[] {
  return Array.from(code.matchAll(opening), ({ index, 0: found }) => {
    const at = index + found.length
    let end = at
    for (let depth = 1; depth > 0 && end < code.length; end++)
      depth += Number(code[end] === '(') - Number(code[end] === ')')
    return { at, text: code.slice(at, end - 1) }
  })
}

function checkWaits(file: SourceFile): string[] {
  const { path } = file
  const isExempt = Object.keys(exceptions).some((prefix) => path.startsWith(prefix))
  if (!path.endsWith('.ts') || layerOf(path) === undefined || isTest(path) || isExempt) return []
  const code = withoutComments(file.text)
  const timers = callsOf(code, /new Promise(<[^(]*>)?\(/g).flatMap((promise) =>
    callsOf(promise.text, /\.after\(/g).map(({ at, text }) => ({ at: promise.at + at, text })),
  )
  return [
    ...timers
      .filter(({ text }) => !/,\s*awaited,?\s*$/.test(text))
      .map(
        ({ at }) => `${path}:${code.slice(0, at).split('\n').length}: use pause(), or pass \`awaited\` to the timer`,
      ),
    ...linesMatching(file, /setInterval\(\(\) => (undefined|\{\})/, 'holds the process with an interval; use pause()'),
  ]
}

test('an awaited wait keeps the process alive', () => {
  assert.deepEqual(repositoryFiles().flatMap(checkWaits), [])
})

test('canary: a wait that lets the process exit is found', () => {
  const count = (text: string) => checkWaits(fileNamed('storage/a/src/a.ts', text)).length
  assert.equal(count('await new Promise<void>((resolve) => {\n  clock.after(delay(1), () => resolve())\n})'), 1)
  assert.equal(count('setInterval(() => undefined, hour)'), 1)
  assert.equal(count('new Promise((resolve) => clock.after(1, resolve, awaited))\nclock.after(1, tick)'), 0)
})

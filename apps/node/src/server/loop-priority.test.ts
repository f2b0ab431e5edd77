/** Which threads get a lower priority. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { constants, getPriority } from 'node:os'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { prioritizeEventLoops } from './loop-priority.ts'

const skip = process.platform !== 'linux' && 'threads have priorities of their own on Linux'

test('thread pool threads get a lower priority, and event loop threads keep theirs', { skip }, async () => {
  const before = getPriority()
  const worker = new Worker('setInterval(() => {}, 1000)', { eval: true })
  await once(worker, 'online')
  await prioritizeEventLoops()
  const byName = new Map<string, Set<number>>()
  for (const thread of readdirSync('/proc/self/task')) {
    const name = readFileSync(`/proc/self/task/${thread}/comm`, 'utf8').trim()
    byName.set(name, (byName.get(name) ?? new Set()).add(getPriority(Number(thread))))
  }
  await worker.terminate()
  for (const [name, priorities] of byName) {
    const expected = /libuv-worker|V8Worker/.test(name) ? constants.priority.PRIORITY_BELOW_NORMAL : before
    assert.deepEqual([...priorities], [expected], name)
  }
  assert.ok(byName.has('libuv-worker') || process.versions.node.startsWith('22.'), 'the thread pool exists')
})

const namesThreads = { skip: skip || (process.versions.node.startsWith('22.') && 'Node 22 does not name its threads') }

test('a collection of the young generation waits for no thread of a lower priority', namesThreads, () => {
  const program = `
    import { prioritizeEventLoops } from ${JSON.stringify(import.meta.resolve('./loop-priority.ts'))}
    await prioritizeEventLoops()
    ;(await import('node:v8')).setFlagsFromString('--trace-gc --trace-parallel-scavenge')
    const survivors = Array.from({ length: 500_000 }, (_, i) => ({ i }))`
  const trace = execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' })
  const count = (text: string): number => trace.split(text).length - 1
  // A shared collection has at least two passes. Node 26 now and then makes a second one on its own, even with `--single-threaded`.
  assert.ok(count('scavenge[') < 1.5 * count(': Scavenge '), trace)
})

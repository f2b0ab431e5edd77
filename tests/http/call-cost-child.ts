/** Prints what one awaited call costs a client and a server together, as JSON. call-cost.test.ts starts it. */

import { createHook } from 'node:async_hooks'
import type { TestContext } from 'node:test'
import { GCProfiler, getHeapStatistics } from 'node:v8'
import { openShards, serve } from '@orbitkv/http/suite'
import { connect, utf8 } from 'orbitkv/client'

const callCount = 200
// The process ends without any cleanup.
const context = { after() {} } as unknown as TestContext
const db = await connect((await serve(context, await openShards(context, 1))).url)
const indexes = { byEmail: { fields: ['email'], unique: true } } as const
const users = db.keyspace<{ email: string; bio: string }, string, 'byEmail'>('users', { key: utf8, indexes })
let next = 0
const calls: Record<string, () => Promise<unknown>> = {
  insert: () => users.put(`u${next}`, { email: `user${next++}@example.com`, bio: 'x'.repeat(200) }),
  get: () => users.get('u7'),
  'look-up': () => users.index('byEmail').get('user7@example.com'),
}

async function repeat(call: () => Promise<unknown>): Promise<void> {
  for (let count = 0; count < callCount; count++) await call()
}

async function costOf(call: () => Promise<unknown>): Promise<object> {
  await repeat(call)
  const counts: Record<string, number> = { PROMISE: 0, Timeout: 0 }
  const hook = createHook({ init: (_, type) => void counts[type]++ }).enable()
  await repeat(call)
  hook.disable()
  const profiler = new GCProfiler()
  const before = getHeapStatistics().used_heap_size
  profiler.start()
  await repeat(call)
  let bytes = getHeapStatistics().used_heap_size - before
  for (const { beforeGC, afterGC } of profiler.stop().statistics)
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
  // Under the hook, the loop's own `await` makes a promise.
  const [promises, timers] = [counts.PROMISE - callCount, counts.Timeout].map((count) => Math.round(count / callCount))
  return { promises, timers, bytes: Math.round(bytes / callCount) }
}

const costs: Record<string, object> = {}
for (const [name, call] of Object.entries(calls)) costs[name] = await costOf(call)
process.stdout.write(JSON.stringify(costs), () => process.exit())

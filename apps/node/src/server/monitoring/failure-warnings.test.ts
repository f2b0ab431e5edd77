/** A counter raises its warning only while it keeps rising. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { counter } from '@orbitkv/metrics'
import type { WorkerContext } from '../component.ts'
import { start, watchedCounters } from './failure-warnings.ts'
import { nodeWarnings } from './warnings.ts'

test('one incident raises no warning, a lasting one does, and it ends by itself', async () => {
  for (const { counter: name, kind } of watchedCounters) {
    const warnings = nodeWarnings()
    let nowMs = 0
    let value = 0
    const metrics = async () => [counter(name, '', [{ labels: { outcome: 'failed' }, value }])]
    start({ clock: { monotonic: () => nowMs }, metrics, shared: () => warnings } as unknown as WorkerContext)
    const after = async (seconds: number, perSecond: number): Promise<string[]> => {
      for (let second = 0; second < seconds; second++) {
        nowMs += 1000
        value += perSecond
        await warnings.sources[0]()
      }
      return (await warnings.sources[0]()).map((warning) => warning.kind)
    }
    assert.deepEqual([await after(10, 1000), await after(300, 0)], [[], []])
    assert.deepEqual([await after(80, 1), await after(320, 0)], [[kind], []])
  }
})

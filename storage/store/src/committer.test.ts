/** The committer's choice between syncing on the event loop and in the thread pool. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Engine } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Committer } from './committer.ts'
import type { StoreConfig } from './config.ts'

/** An engine whose inline syncs take the durations in `waitsMs`, and then no time. */
class PacedEngine {
  readonly name = 'paced'
  readonly clock = new SimulatedClock()
  readonly waitsMs: number[] = []
  appendedPosition = 0
  publishedPosition = 0
  threaded = 0
  inline = 0

  write(): number {
    return this.appendedPosition
  }

  trySync(): number {
    this.inline++
    this.clock.advance(this.waitsMs.shift() ?? 0)
    return this.appendedPosition
  }

  async flush(): Promise<number> {
    this.threaded++
    return this.appendedPosition
  }

  publish(position: number): void {
    this.publishedPosition = position
  }
}

test('the slower an inline sync was, the more of the following syncs use the thread pool', async () => {
  const engine = new PacedEngine()
  const config = { syncIntervalMs: 1000, syncIntervalWrites: 1000 } as StoreConfig
  const committer = new Committer(engine as unknown as Engine, engine.clock, config)
  const commit = async (): Promise<void> => {
    engine.appendedPosition++
    await committer.flush()
  }
  /** Counts how many of the next 300 syncs use the thread pool. */
  const threadedAfter = async (...waitsMs: number[]): Promise<number> => {
    engine.waitsMs.push(...waitsMs)
    const before = engine.threaded
    for (let i = 0; i < 300; i++) await commit()
    return engine.threaded - before
  }

  assert.equal(await threadedAfter(), 8, 'the first syncs measure the disk')
  assert.equal(await threadedAfter(1.9), 0)
  assert.equal(await threadedAfter(2.2), 3)
  assert.equal(await threadedAfter(10), 50)
  assert.equal(await threadedAfter(1000), 200)
  assert.equal(committer.longestInlineMs, 1000, 'reported in the statistics of the store')
  assert.equal(engine.inline + engine.threaded, 1500, 'one sync per commit')
})

test('a blocking write does not acknowledge a batch whose queued write has failed', async () => {
  const queued = Promise.withResolvers<number>()
  const engine = Object.assign(new PacedEngine(), { flush: () => queued.promise, async truncateAfter() {} })
  const committer = new Committer(engine as unknown as Engine, engine.clock, {} as StoreConfig)
  const commit = (): Promise<Error | undefined> => {
    engine.appendedPosition++
    return new Promise((resolve) => committer.settle('none', resolve, true))
  }
  const first = commit()
  committer.write()
  const second = commit()
  queued.reject(new Error('EIO'))
  for (const outcome of [first, second]) assert.match(String(await outcome), /EIO/)
  assert.equal(engine.publishedPosition, 0)
})

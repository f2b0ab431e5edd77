/** Checks that a request means the same whichever of its reads misses. Each protocol runs its table through this. */

import assert from 'node:assert/strict'
import { KiB } from '@orbitkv/base'
import { injectMisses } from './misses.ts'

/** Settings of the log with which a store in memory opens quickly. */
export const smallSegments = { segmentBytes: 256 * KiB, zeroAheadBytes: 256 * KiB }

export interface MissScene {
  readonly stores: readonly object[]
  /** Sends the request, and resolves to its reply. */
  act(): Promise<unknown>
  /** Resolves to what other clients can see afterwards. */
  observe(): Promise<unknown>
}

/** Runs a new scene warm, and then one for each read of each store, with that read on disk. Returns their number. */
export async function compareEveryMiss(setUp: () => Promise<MissScene>): Promise<number> {
  const warm = await play(await setUp(), 0, Number.MAX_SAFE_INTEGER)
  let misses = 0
  for (const [store, reads] of warm.reads.entries()) {
    for (let read = 0; read < reads; read++) {
      const cold = await play(await setUp(), store, read)
      const miss = `at read ${read} of store ${store}`
      assert.deepEqual({ miss, ...cold.outcome }, { miss, ...warm.outcome })
      misses += cold.misses
    }
  }
  return misses
}

async function play({ stores, act, observe }: MissScene, store: number, read: number) {
  const injected = stores.map((one) => injectMisses(one, { seed: 1, share: 0 }))
  for (const [index, one] of injected.entries()) one.readsUntilMiss = index === store ? read : Number.MAX_SAFE_INTEGER
  const reply = await act()
  const reads = injected.map(({ readsUntilMiss }) => Number.MAX_SAFE_INTEGER - readsUntilMiss!)
  injected[store].readsUntilMiss = undefined
  return { outcome: { reply, seen: await observe() }, reads, misses: injected[store].count }
}

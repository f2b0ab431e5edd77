/** The limit on costly steps is fair, and outlasts steps that hang. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StepLimit, stepsMax } from './step-limit.ts'

const shards = Array.from({ length: 4 * stepsMax }, (_, shard) => shard)

function admitted(limit: StepLimit, asking: readonly number[]): number[] {
  limit.tick()
  return asking.filter((shard) => limit.admit(shard))
}

test('shards that ask at every tick take turns', () => {
  const limit = new StepLimit()
  for (let first = 0; first < shards.length; first += stepsMax) {
    const turn = admitted(limit, shards)
    assert.deepEqual(turn, shards.slice(first, first + stepsMax))
    for (const shard of turn) limit.release(shard)
  }
})

test('steps that hang, and shards that no longer ask, give up their places', () => {
  const limit = new StepLimit()
  admitted(limit, shards)
  const ticks = Array.from({ length: 50 }, () => admitted(limit, shards.slice(-1)))
  assert.ok(ticks.findIndex((turn) => turn.length === 1) >= 40)
})

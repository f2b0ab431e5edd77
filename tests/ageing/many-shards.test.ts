/** A node with many shards opens and elects them a few at a time, and refuses a count that it cannot hold. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { GiB, MiB } from '@orbitkv/base'
import { openLogStore, SimulatedCluster } from '@orbitkv/simulation'

/** As docs/scale.md states. */
const stepsMax = 16

test('a node starts a limited number of openings and elections in one tick', async () => {
  const shards = 3 * stepsMax
  const opensMs: number[] = []
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed: 1,
    services: [],
    nodes: 1,
    shards,
    openStore(path, options) {
      opensMs.push(cluster.clock.monotonic())
      return openLogStore(path, options)
    },
  })
  const assertPaced = (timesMs: readonly number[]): void => {
    const burst = Math.max(...timesMs.map((from) => timesMs.filter((ms) => ms >= from && ms < from + 50).length))
    assert.equal(timesMs.length, shards)
    assert.ok(burst <= stepsMax, `${burst} at once`)
  }
  cluster.checksInvariants = false
  cluster.coordinator.hasSlowMessages = false
  await cluster.run(async () => {
    await cluster.untilHealthy()
    assertPaced(opensMs)
    cluster.machines[0].crash()
    cluster.heal()
    await cluster.untilHealthy()
    assertPaced(cluster.trace.filter((line) => line.includes('electing a leader')).map(Number.parseFloat))
  })
})

test('a count that a node cannot hold creates no cluster, but never stops a node that has data', async () => {
  const resources = { descriptors: 31, descriptorsPerReplica: 4, memoryBytes: 1 * MiB }
  const cluster = new SimulatedCluster({ seed: 1, services: [], nodes: 1, shards: 8, node: { resources } })
  const [machine] = cluster.machines
  const failureOfStart = async (): Promise<string> => {
    machine.crash()
    machine.start()
    await cluster.clock.sleep(2000)
    return machine.failure?.message ?? ''
  }
  await cluster.run(async () => {
    assert.match(await failureOfStart(), /would hold 8 replicas, but its limit on open files .* at most 7;/)
    resources.descriptors = 32
    assert.match(await failureOfStart(), /its memory allows at most 5;/)
    assert.equal(cluster.coordinator.revision, 0)
    resources.memoryBytes = 1 * GiB
    assert.equal(await failureOfStart(), '')
    resources.descriptors = 0
    assert.equal(await failureOfStart(), '')
    await cluster.untilHealthy()
  })
})

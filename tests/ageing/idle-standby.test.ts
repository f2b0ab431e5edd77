/** The calls that an idle standby makes do not depend on its number of shards, and it still follows each of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { Region } from '@orbitkv/regions'
import { peerPort, registerService, SimulatedCluster } from '@orbitkv/simulation'

const shards = 12
const workers = 2

test('an idle standby polls all shards at once, and sees a write of any size', async () => {
  const calls = new Map<string, number>()
  const regions: Region[] = []
  const start = (name: string, beside?: SimulatedCluster): SimulatedCluster =>
    new SimulatedCluster({
      seed: 1,
      name,
      beside,
      shards,
      nodes: 2,
      workers: [workers],
      services: [registerService],
      extend({ node }, options) {
        const { peers } = node.client
        const handle = peers.handle.bind(peers)
        peers.handle = (method, handler) =>
          handle(method, (body: never) => {
            calls.set(method, (calls.get(method) ?? 0) + 1)
            return handler(body)
          })
        regions.push(new Region(node, { ...options, primary: beside ? [{ host: 'a1', port: peerPort }] : [] }))
        return regions.at(-1)!
      },
    })
  const primary = start('a')
  const { clock } = primary
  primary.checksInvariants = false
  await primary.run(async () => {
    await primary.untilHealthy()
    const standby = start('b', primary)
    await clock.sleep(5 * second)
    calls.clear()
    await clock.sleep(2 * second)
    assert.equal(calls.get('region.read'), undefined)
    // Each of the four workers polls 20 times a second, by a clock that may run a quarter too fast.
    assert.ok(calls.get('region.poll')! <= 2 * workers * 50, `${calls.get('region.poll')} polls`)
    assert.ok(calls.get('region.report')! <= 6, `${calls.get('region.report')} reports`)
    const lagsMs = regions.flatMap((region) => region.reports()).map(({ lagMs }) => lagMs!)
    assert.equal(lagsMs.filter((lagMs) => lagMs < 200).length, 2 * shards)

    for (let shard = 0; shard < shards; shard++) {
      const value = 'x'.repeat(3 ** (shard % 11))
      await primary.machines[0].call(shard, 'registers', { key: 'k', value })
      await clock.sleep(300)
      const read = await standby.machines[1].call(shard, 'registers', { key: 'k' }, { consistency: 'eventual' })
      assert.ok(read.value === value, `shard ${shard} is behind`)
    }
  })
})

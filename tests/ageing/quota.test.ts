/** A shard's part of its node's quota follows the shards that the node holds, without a restart. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { requestSplit } from '@orbitkv/cluster'
import { openLogEngine } from '@orbitkv/engine-log'
import { lsmTable } from '@orbitkv/engine-lsm'
import { openTableEngine } from '@orbitkv/engine-table'
import { registerService, SimulatedCluster } from '@orbitkv/simulation'
import { EngineStore, storeConfig } from '@orbitkv/store'

const storedBytesMax = 480 * KiB
const config = { segmentBytes: 32 * KiB, zeroAheadBytes: 8 * KiB, reserveBytes: 0, storedBytesMax }
const value = 'x'.repeat(8 * KiB)

for (const backend of ['mmap', 'lsm_tree']) {
  test(`a split keeps the quota of a full shard, and new nodes raise it, on ${backend}`, async () => {
    const cluster = new SimulatedCluster({
      seed: 1,
      services: [registerService],
      nodes: 2,
      shards: 3,
      async openStore(path, options) {
        const engine = await (backend === 'mmap'
          ? openLogEngine(path, { ...options, config })
          : openTableEngine(path, { ...options, config, backend, openTable: lsmTable({ lsmCompression: 'none' }) }))
        return new EngineStore(engine, { ...options, path, config: storeConfig.parse({}) })
      },
    })
    let keys = 0
    const assertFillsAt = async (parts: number): Promise<void> => {
      await cluster.verify()
      const fill = async (): Promise<never> => {
        for (;;) await cluster.machines[0].call(0, 'registers', { key: `{b}${keys++}`, value })
      }
      await assert.rejects(fill, { code: 'engine.store_full', message: new RegExp(` ${storedBytesMax / parts} bytes`) })
    }
    await cluster.run(async () => {
      await assertFillsAt(3)
      await requestSplit(cluster.admin, { parent: 0, first: 4000 })
      await assertFillsAt(3)
      cluster.addMachine()
      cluster.addMachine()
      await cluster.clock.sleep(2000)
      await assertFillsAt(2)
    })
  })
}

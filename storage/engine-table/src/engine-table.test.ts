/** The engine and replication contracts, on the table engine over a simulated disk. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, seedsFor } from '@orbitkv/base'
import { putChange } from '@orbitkv/engine'
import { engineSuite, type ReplicaEngine, replicaSuite } from '@orbitkv/engine/suite'
import { installSnapshot } from '@orbitkv/log'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { fileTable } from './file-table-suite.ts'
import { openTableEngine } from './open.ts'
import { StoredVersions } from './stored.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 32 * KiB }
const options = { backend: 'file', openTable: fileTable, config }

engineSuite(
  'table engine',
  async () => {
    const disk = new SimulatedDisk()
    const open = () => openTableEngine('/store', { ...options, disk })
    return { engine: await open(), reopen: (engine) => engine.close().then(open) }
  },
  seedsFor('engine-table', { kept: [1, 2, 3], fresh: 3 }),
)

replicaSuite('table engine', () => {
  const disk = new SimulatedDisk()
  return {
    open: async (name) => (await openTableEngine(`/${name}`, { ...options, disk, replica: true })) as ReplicaEngine,
    install: (name, chunks) => installSnapshot(disk, `/${name}`, chunks),
  }
})

test('a write looks a new key up once however often it is attempted, and the next write finds that key', async (t) => {
  const engine = await openTableEngine('/store', { ...options, disk: new SimulatedDisk() })
  const lookUps = t.mock.method(StoredVersions.prototype, 'newest')
  const key = Buffer.from('key')
  const change = putChange(0, key, key)
  for (let revision = 1; revision <= 3; revision++) {
    for (let attempt = 0; attempt < 2; attempt++) engine.readForWrite(change)
    engine.append({ changes: [change], revision, time: 0 })
    if (revision === 1) assert.equal(lookUps.mock.callCount(), 1)
    engine.publish(await engine.sync())
    if (revision === 2) await engine.compact('all')
    assert.equal(engine.get(0, key, 0, key.length)?.version, revision)
  }
  await engine.close()
})

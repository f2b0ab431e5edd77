/** The directories that a restore accepts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { makeDurableDirectory, writeFileSynced } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { assertSameState, Fixture, stateOf } from './fixture-suite.ts'
import { restore } from './restore.ts'

test('a directory counts as empty if a node that refused to start has left only its lock there', async (t) => {
  const fixture = new Fixture({ random: new Random(1) })
  await fixture.open()
  t.after(() => fixture.store.close())
  await fixture.writes(2)
  await fixture.backUp('full')
  const disk = new SimulatedDisk()
  const run = () => restore({ vault: fixture.vault, disk, clock: fixture.clock, randomUint32: () => 1, path: '/new' })
  await makeDurableDirectory(disk, '/new/cluster')
  await writeFileSynced(disk, '/new/cluster/lock', new Uint8Array())
  const lock = disk.lock('/new/cluster/lock')
  await assert.rejects(run(), { code: 'disk.locked' })
  lock.release()
  await writeFileSynced(disk, '/new/cluster/node.json', new Uint8Array())
  await assert.rejects(run(), { code: 'backup.not_empty' })
  assert.deepEqual(disk.list('/new'), ['cluster'])
  disk.remove('/new/cluster/node.json')
  await run()
  const store = await fixture.openAt('/new', disk)
  assertSameState(stateOf(store), stateOf(fixture.store), 'restored')
  await store.close()
})

/** The fail-back report lists only what may be replayed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Change, deleteChange, deleteRangeChange, putChange } from '@orbitkv/engine'
import { ownershipKeyspace } from '@orbitkv/shard'
import { SimulatedCluster } from '@orbitkv/simulation'
import { preparedKeyspace } from '@orbitkv/transactions'
import { lostWrites } from './failback.ts'

const bytes = (text: string): Buffer => Buffer.from(text)
const put = (key: string): Change => putChange(0, bytes(key), bytes('value'))
const decidedAt = (revision: number): Change =>
  putChange(291, Uint8Array.of(0, 1), Uint8Array.of(0, 0, 0, 0, 0, 0, 0, revision))
const prepare = putChange(preparedKeyspace, bytes('id'), bytes('part'))
const applied = deleteChange(preparedKeyspace, bytes('id'))
const ownsLowerHalf = putChange(
  ownershipKeyspace,
  bytes(''),
  bytes('{"version":1,"first":0,"last":8191,"isSwept":true}'),
)

test('transactions that the promoted region completes, and keys that a split moved, are not reported', async () => {
  const cluster = new SimulatedCluster({ seed: 1, services: [], nodes: 1, replicas: 1 })
  await cluster.run(async () => {
    await cluster.untilHealthy()
    const shard = cluster.machines[0].running!.host.shard(0)!
    const { owner, log } = shard.store
    // Slots: b 3300, a 15495.
    const batches = [
      [put('a'), put('b')],
      [prepare],
      [put('completed'), applied, decidedAt(10)],
      [prepare],
      [put('undecided'), applied, decidedAt(11)],
      [deleteRangeChange(200, Uint8Array.of(32, 0)), ownsLowerHalf],
      [deleteChange(0, bytes('a')), deleteChange(0, bytes('b'))],
    ]
    const cut = new Map([[0, owner.revision + 2]]).set(1, 10)
    for (const changes of batches) {
      owner.beginTurn()
      owner.write(changes)
      await shard.commit()
    }
    const lost = Array.from(lostWrites(0, log, cut), ({ kind, key }) => `${kind} ${Buffer.from(key)}`)
    assert.deepEqual(lost, ['put undecided', 'delete b'])
  })
})

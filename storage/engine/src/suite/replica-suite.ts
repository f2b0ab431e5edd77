/** The contract of a replicated log: shipping, epochs, uncommitted tails and snapshots. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { type Engine, latest } from '../contract.ts'
import type { LogReplication } from '../replication.ts'
import { commit, keysOf, put, read, remove } from './harness.ts'

export type ReplicaEngine = Engine & { readonly replication: LogReplication }

export interface ReplicaHarness {
  /** Opens the named replica, creating it if necessary. */
  open(name: string): Promise<ReplicaEngine>
  install(name: string, chunks: Iterable<Uint8Array>): Promise<void>
}

/** Ships all missing batches to a follower, without publishing them. */
export function ship(leader: ReplicaEngine, follower: ReplicaEngine, bytesMax = 4096): void {
  while (follower.appendedPosition < leader.appendedPosition) {
    const part = leader.replication.read(follower.appendedPosition, bytesMax)
    assert.ok(part !== undefined)
    follower.replication.append(part.bytes)
    assert.equal(follower.appendedPosition, part.last)
  }
}

export async function snapshotOf(engine: ReplicaEngine): Promise<Uint8Array> {
  const snapshot = await engine.replication.exportSnapshot()
  const chunks: Uint8Array[] = []
  for await (const chunk of snapshot.chunks) chunks.push(chunk)
  await snapshot.release()
  const bytes = new Uint8Array(Buffer.concat(chunks))
  assert.equal(bytes.length, snapshot.bytes)
  return bytes
}

function propose(engine: Engine, key: string, value: string): void {
  engine.append({ changes: [put(key, value)], revision: engine.appendedRevision + 1, time: 0 })
}

export function replicaSuite(name: string, newHarness: () => ReplicaHarness): void {
  const check = (title: string, body: (harness: ReplicaHarness) => Promise<void>): void => {
    test(title, (t) => {
      const harness = newHarness()
      const open = async (replica: string): Promise<ReplicaEngine> => {
        const engine = await harness.open(replica)
        t.after(() => engine.close())
        return engine
      }
      return body({ ...harness, open })
    })
  }

  describe(`replicated log: ${name}`, () => {
    check('shipped batches keep their numbers and stay hidden until published', async ({ open }) => {
      const [leader, follower] = [await open('a'), await open('b')]
      leader.replication.startEpoch(3)
      commit(leader, put('a', '1'), put('b', '2'))
      commit(leader, remove('a'))
      ship(leader, follower, 1)
      assert.deepEqual([keysOf(follower, {}), keysOf(follower, { at: latest })], [[], ['b']])
      follower.publish(3)
      const heads = Array.from(follower.changes(0), ({ revision, time, epoch }) => [revision, time, epoch].join())
      assert.deepEqual(heads, ['0,0,3', '1,1000,3', '2,1001,3'])
      assert.equal(leader.replication.read(3, 4096), undefined)
      assert.deepEqual((await follower.verify()).faults, [])
    })

    check('a shipped batch accepts no more changes', async ({ open }) => {
      const leader = await open('a')
      propose(leader, 'a', '1')
      leader.replication.read(0, 4096)
      assert.equal(leader.extend(put('b', '2'), 0), false)
    })

    check('a batch that skips a position is refused', async ({ open }) => {
      const leader = await open('a')
      const follower = await open('b')
      for (const key of ['a', 'b']) propose(leader, key, '1')
      assert.throws(() => follower.replication.append(leader.replication.read(1, 4096)!.bytes), {
        code: 'engine.bad_batch',
      })
      assert.equal(follower.appendedPosition, 0)
    })

    check('damaged, truncated and repeated batches are refused whole', async ({ open }) => {
      const [leader, follower] = [await open('a'), await open('b')]
      for (const key of ['a', 'b']) propose(leader, key, '1')
      const bytes = leader.replication.read(0, 4096)?.bytes as Uint8Array
      const flipped = Array.from(bytes, (byte, i) => bytes.with(i, byte ^ 4))
      for (const bad of [...flipped, bytes.subarray(0, -1), bytes.subarray(0, 0)]) {
        assert.throws(() => follower.replication.append(bad), { code: 'engine.bad_batch' })
      }
      assert.equal(follower.appendedPosition, 0)
      follower.replication.append(Uint8Array.of(0, ...bytes).subarray(1))
      assert.throws(() => follower.replication.append(bytes), { code: 'engine.bad_batch' })
    })

    check('lower epochs are refused, also after compaction and a restart', async ({ open }) => {
      const [stale, first] = [await open('a'), await open('b')]
      stale.replication.startEpoch(3)
      for (const key of ['a', 'b']) propose(stale, key, '1')
      first.replication.startEpoch(5)
      first.retain(commit(first, put('a', '1')))
      await first.compact('all')
      await first.close()
      const engine = await open('b')
      const { replication } = engine
      const refusal = { code: 'engine.stale_epoch' }
      assert.deepEqual(replication.epochs(), [{ epoch: 5, start: 1 }])
      assert.throws(() => replication.read(0, 4096), { code: 'engine.compacted' })
      assert.throws(() => replication.startEpoch(5), refusal)
      assert.throws(() => engine.append({ changes: [], revision: 1, time: 0, epoch: 3 }), refusal)
      assert.throws(() => replication.append(stale.replication.read(2, 4096)?.bytes as Uint8Array), refusal)
    })

    check('an uncommitted tail survives a restart unpublished, and is truncated with its epochs', async ({ open }) => {
      const first = await open('a')
      first.replication.startEpoch(1)
      commit(first, put('a', 'committed'))
      first.replication.startEpoch(4)
      for (let i = 0; i < 50; i++) propose(first, 'a', 'x'.repeat(1000))
      await first.close()
      const engine = await open('a')
      assert.deepEqual([engine.appendedPosition, read(engine, 'a')], [53, 'committed'])
      await assert.rejects(engine.truncateAfter(1), { code: 'engine.published' })
      await engine.truncateAfter(2)
      assert.equal(read(engine, 'a', latest), 'committed')
      assert.equal(engine.replication.startEpoch(2), 3)
    })

    check('a truncation that waits for a sync spares what is published meanwhile', async ({ open }) => {
      const engine = await open('a')
      propose(engine, 'a', '1')
      const waiting = [engine.sync(), assert.rejects(engine.truncateAfter(0), { code: 'engine.published' })]
      engine.publish(1)
      await Promise.all(waiting)
      assert.equal(read(engine, 'a'), '1')
    })

    check('a snapshot holds the committed state and epochs, and the log continues it', async ({ open, install }) => {
      const leader = await open('a')
      leader.replication.startEpoch(1)
      leader.retain(commit(leader, put('a', '1')))
      await leader.compact('all')
      commit(leader, put('b', '2'))
      leader.replication.startEpoch(2)
      propose(leader, 'c', '3')
      await install(
        'b',
        Array.from(await snapshotOf(leader), (byte) => Uint8Array.of(byte)),
      )
      const follower = await open('b')
      assert.deepEqual([keysOf(follower, {}), follower.appendedPosition], [['a', 'b'], 3])
      assert.deepEqual(follower.replication.epochs(), [{ epoch: 1, start: 1 }])
      ship(leader, follower)
      assert.equal(read(follower, 'c', latest), '3')
    })

    check('a damaged snapshot is refused and leaves nothing that opens', async ({ open, install }) => {
      const leader = await open('a')
      commit(leader, put('a', '1'))
      const bytes = await snapshotOf(leader)
      const flipped = Array.from(bytes, (byte, i) => [bytes.with(i, byte ^ 4)]).filter((_, i) => i % 17 === 0)
      for (const [i, bad] of [...flipped, [bytes.subarray(0, -8)], [bytes, bytes], []].entries()) {
        await assert.rejects(install(`bad${i}`, bad), { code: 'engine.bad_snapshot' })
        await assert.rejects(open(`bad${i}`), { code: 'engine.not_a_store' })
      }
      await assert.rejects(install('a', [bytes]), { code: 'engine.bad_snapshot' })
    })
  })
}

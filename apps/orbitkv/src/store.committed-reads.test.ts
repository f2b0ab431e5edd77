/** Tests which reads a server may answer before other writes commit, and whether its syncs run on the event loop. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import {
  type At,
  copyKey,
  copyValue,
  deleteChange,
  deleteRangeChange,
  latest,
  published,
  putChange,
  type RecordView,
} from '@orbitkv/engine'
import { BatchLog } from '@orbitkv/log'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { open } from './index.ts'
import { smallSegments } from './store-suite.ts'

const keyOf = (number: number) => encodeText(`k${number}`)
const shown = (record: RecordView | undefined) =>
  record && { key: copyKey(record), value: copyValue(record), revision: record.revision }
const neverCommits = { settle() {} }

async function openLeader(t: TestContext, options = {}) {
  const disk = new SimulatedDisk()
  const store = await open('/db', { ...smallSegments, ...options, disk, clock: new SimulatedClock(), replica: true })
  t.after(() => store.close())
  return store
}

for (const backend of ['mmap', 'lsm_tree']) {
  for (const seed of seedsFor('committed reads', { kept: [], fresh: 3 })) {
    test(`a read that is not counted shows the committed state: ${backend}, seed ${seed}`, async (t) => {
      const store = await openLeader(t, { backend })
      const { owner, log } = store
      const random = new Random(seed)
      const keyspaces = [0, 70_000]
      let epoch = 1
      let uncounted = 0
      store.lead(epoch, neverCommits)
      for (let step = 0; step < 1500; step++) {
        const keyspace = keyspaces[random.below(2)]
        const key = keyOf(random.below(10))
        const choice = random.below(100)
        if (choice < 30) owner.write([putChange(keyspace, key, keyOf(step))], choice < 10)
        else if (choice < 40) owner.write([deleteChange(keyspace, key)])
        else if (choice < 42) owner.write([deleteRangeChange(keyspace, key, keyOf(99))])
        else if (choice < 46) owner.writeHousekeeping([putChange(keyspaces[1], key, keyOf(step))])
        else if (choice < 47) store.lead(++epoch, neverCommits)
        else if (choice < 85 && log.head > log.committed) log.commit(log.committed + 1)
        const read = keyOf(random.below(10))
        for (const run of [
          (at: At) => shown(owner.get(keyspace, read, 0, read.length, at)),
          (at: At) => Array.from(owner.range(keyspace, { gte: read, limit: 2, at }), shown),
          (at: At) => Array.from(owner.range(keyspace, { offset: 2, limit: 1, at }), shown),
          (at: At) => owner.count(keyspace, { gte: read, at }),
        ]) {
          const before = owner.uncommittedAccesses
          const result = run(latest)
          if (owner.uncommittedAccesses !== before) continue
          assert.deepEqual(result, run(published), `step ${step}`)
          if (log.head > log.committed) uncounted++
        }
      }
      assert.ok(uncounted > 300, `only ${uncounted} reads passed uncommitted writes`)
    })
  }
}

test('a leader is current only while its policy has a lease, and a follower never is', async (t) => {
  const store = await openLeader(t)
  let hasLease = false
  assert.equal(store.owner.isCurrent, false)
  store.lead(1, neverCommits)
  assert.equal(store.owner.isCurrent, false)
  store.lead(2, { ...neverCommits, hasLease: () => hasLease })
  assert.equal(store.owner.isCurrent, false)
  hasLease = true
  assert.equal(store.owner.isCurrent, true)
  store.follow()
  assert.equal(store.owner.isCurrent, false)
})

test('without syncOnLoop, no sync blocks, however fast the disk is', async (t) => {
  const blockingSyncs = async (syncOnLoop: boolean) => {
    const disk = new SimulatedDisk()
    const store = await open('/db', { ...smallSegments, disk, clock: new SimulatedClock(), syncOnLoop })
    const trySync = t.mock.method(BatchLog.prototype, 'trySync')
    for (let number = 0; number < 20; number++) await store.put(keyOf(number), 'value')
    await store.close()
    trySync.mock.restore()
    return trySync.mock.callCount()
  }
  assert.ok((await blockingSyncs(true)) > 0)
  assert.equal(await blockingSyncs(false), 0)
})

test('the callers that arrive during a sync share the next one', async (t) => {
  const store = await openLeader(t)
  store.lead(1, neverCommits)
  await store.log.sync()
  const before = store.stats().syncs
  const syncs = []
  for (let number = 0; number < 10; number++) {
    store.owner.writeHousekeeping([putChange(70_000, keyOf(number), keyOf(number))])
    syncs.push(store.log.sync())
  }
  assert.deepEqual(await Promise.all(syncs), [2, ...new Array(9).fill(11)])
  assert.equal(store.stats().syncs - before, 2)
})

test("a write waiting for the next sync does not share its revision, so a condition detects a server's later write", async (t) => {
  const disk = new SimulatedDisk()
  const clock = new SimulatedClock()
  const store = await open('/db', { ...smallSegments, disk, clock, syncOnLoop: false })
  t.after(() => store.close())
  const hold = disk.holdSyncs()
  const syncing = store.put('other', 'value')
  await clock.turn()
  const mine = store.put(keyOf(0), 'mine')
  await clock.turn()
  store.owner.write([putChange(0, keyOf(0), encodeText('ours'))], true)
  hold.release()
  await Promise.all([syncing, store.flush()])
  await assert.rejects(store.put(keyOf(0), 'lost update', { ifRevision: await mine }), { code: 'store.conflict' })
})

test('a revision is final once a server has asked for its commit', async (t) => {
  const store = await openLeader(t)
  const { owner } = store
  store.lead(1, neverCommits)
  owner.write([putChange(0, keyOf(0), keyOf(0))], true)
  const { revision } = owner
  owner.settle(() => {})
  for (const number of [1, 2]) owner.write([putChange(0, keyOf(number), keyOf(number))], true)
  assert.equal(owner.revision, revision + 1)
})

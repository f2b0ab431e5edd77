/**
 * A store as leader and follower. The tests act as the replication protocol: they copy, commit and truncate batches.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { utf8 } from '@orbitkv/codecs'
import { putChange, retryCold } from '@orbitkv/engine'
import { installSnapshot } from '@orbitkv/log'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { AckLevel, CommitPolicy } from '@orbitkv/store'
import { type OpenOptions, open, type Store } from './index.ts'
import { entriesOf, keysOf, read, smallSegments, stateOf, turn } from './store-suite.ts'

function machine(t: TestContext, settings: OpenOptions = {}) {
  const disk = new SimulatedDisk()
  const clock = new SimulatedClock()
  const openAt = async (path: string, replica = true): Promise<Store> => {
    const store = await open(path, { ...smallSegments, ...settings, disk, clock, replica })
    t.after(() => store.close())
    return store
  }
  return { disk, clock, openAt }
}

/** A commit policy whose acknowledgements the test controls. */
class ManualQuorum implements CommitPolicy {
  readonly waiting: { position: number; level: AckLevel; done: () => void }[] = []

  settle(position: number, level: AckLevel, done: () => void): void {
    this.waiting.push({ position, level, done })
  }

  answer(store: Store): void {
    for (const { position, done } of this.waiting.splice(0)) {
      store.log.commit(position)
      done()
    }
  }
}

async function ship({ log: leader }: Store, { log: follower }: Store): Promise<void> {
  for (let part = leader.read(follower.head, KiB); part; part = leader.read(part.last, KiB)) follower.append(part.bytes)
  await follower.sync()
  follower.commit(leader.committed)
}

const lost = { code: 'store.leadership_lost' }
const notLeader = { code: 'store.not_leader' }
const byCity = { key: utf8, value: utf8, indexes: { city: { by: (city: string) => city } } }

test('a follower restarts, drops an uncommitted tail and leads with its keys, leases, watches and keyspaces', async (t) => {
  const { clock, openAt } = machine(t)
  const leader = await openAt('/a')
  let follower = await openAt('/b')
  leader.lead(1)
  const lease = await leader.leases.grant(5000)
  await leader.put('plain', 'committed')
  await leader.put('leased', 'x', { lease })
  await leader.put('timed', 'x', { ttl: 2000 })
  await leader.keyspace('users', byCity).put('u1', 'Oslo')
  const { committed } = leader.log
  leader.lead(2, new ManualQuorum())
  const tail = [
    leader.put('plain', 'uncommitted'),
    leader.leases.revoke(lease),
    leader.leases.grant(5000, { id: 7 }),
    leader.keyspace('users', byCity).put('u1', 'Rome'),
    leader.keyspace('drafts', byCity).put('d1', 'Rome'),
  ]
  await ship(leader, follower)
  leader.follow()
  await Promise.all(tail.map((write) => assert.rejects(write, lost)))

  await follower.close()
  follower = await openAt('/b')
  assert.deepEqual([follower.log.committed, follower.log.head], [committed, leader.log.head])
  const users = follower.keyspace('users', byCity)
  const watch = follower.watch()
  assert.equal(read(follower, 'plain'), 'committed')
  assert.equal(follower.owner.count(0), 3)
  assert.equal(users.get('u1'), 'Oslo')

  await follower.log.truncateAfter(committed)
  follower.lead(3)
  assert.deepEqual(follower.log.epochs(), [
    { epoch: 1, start: 1 },
    { epoch: 3, start: committed + 1 },
  ])
  assert.deepEqual(follower.leases.ids(), [lease])
  assert.equal(follower.keyspace('drafts', byCity).get('d1'), undefined)
  await users.put('u2', 'Rome')
  assert.deepEqual(
    Array.from(users.index('city').range(), ({ key }) => key),
    ['u1', 'u2'],
  )
  clock.advance(6000)
  const events = [(await watch.next()).value, (await watch.next()).value]
  assert.deepEqual(
    events.map((event) => `${event.kind} ${decodeText(event.key)}`),
    ['expire timed', 'expire leased'],
  )
  assert.deepEqual(entriesOf(follower), [['plain', 'committed']])

  await leader.log.truncateAfter(committed)
  await ship(follower, leader)
  const revision = follower.publishedRevision
  assert.equal(await leader.contentHash(revision), await follower.contentHash(revision))
  assert.notEqual(await leader.contentHash(revision - 1), await leader.contentHash(revision))
})

test('a follower refuses writes, and neither expires nor evicts until it leads', async (t) => {
  const { clock, openAt } = machine(t)
  const [leader, follower] = [await openAt('/a'), await openAt('/b')]
  follower.changeCache({ bytesMax: KiB, policy: 'lru', keys: 'all' })
  leader.lead(1)
  await leader.put('timed', 'x', { ttl: 10, lease: await leader.leases.grant(10) })
  for (let i = 0; i < 10; i++) await leader.put(`key${i}`, new Uint8Array(400))
  await ship(leader, follower)
  const { head } = follower.log
  clock.advance(5000)
  await assert.rejects(follower.put('a', 'b'), notLeader)
  await assert.rejects(follower.delete('absent'), notLeader)
  await assert.rejects(follower.leases.grant(10), notLeader)
  await assert.rejects(
    follower.transact((tx) => tx.get('a')),
    notLeader,
  )
  assert.equal(await follower.transact((tx) => tx.has('timed'), { readOnly: true }), false)
  assert.equal(follower.log.head, head)
  follower.lead(2)
  while (follower.stats().cache?.isCounted !== true) await turn()
  await follower.flush()
  assert.ok(keysOf(follower).length <= 2)
})

test('under a commit policy, replies that append nothing wait for it too', async (t) => {
  const store = await machine(t).openAt('/a')
  store.lead(1)
  const lease = await store.leases.grant(1000)
  const quorum = new ManualQuorum()
  store.lead(2, quorum)
  quorum.answer(store)
  assert.equal(store.owner.settled, false)
  const replies = [
    new Promise((resolve) => store.owner.settle(resolve, undefined, 'all')),
    store.delete('absent'),
    store.leases.keepAlive(lease),
    store.transact((tx) => tx.get('a')),
    store.transact(async (tx) => tx.get('a')),
    store.put('a', 'b', { ifRevision: 9 }).catch((error) => error.code),
  ]
  assert.equal(await stateOf(Promise.race(replies)), 'pending')
  assert.deepEqual(
    quorum.waiting.slice(0, 2).map(({ level }) => level),
    ['all', 'quorum'],
  )
  quorum.answer(store)
  assert.equal((await Promise.all(replies)).at(-1), 'store.conflict')
})

test('stepping down fails a pending write once, and a later epoch can still commit it', async (t) => {
  const store = await machine(t).openAt('/a')
  const quorum = new ManualQuorum()
  store.lead(1, quorum)
  const outcomes: unknown[] = []
  store.owner.write([putChange(0, encodeText('a'), encodeText('b'))])
  store.owner.settle((error) => outcomes.push((error as { code?: string } | undefined)?.code))
  store.follow()
  for (const { done } of quorum.waiting) done()
  assert.deepEqual(outcomes, [lost.code])
  assert.equal(store.owner.get(0, encodeText('a'), 0, 1), undefined)
  assert.throws(() => store.lead(1), { code: 'engine.stale_epoch' })
  store.lead(2)
  await store.flush()
  assert.deepEqual([read(store, 'a'), store.health.status], ['b', 'ok'])
})

test('watches and keyspace handles of a deposed leader follow the batches that replace its own', async (t) => {
  const { openAt } = machine(t)
  const [old, next] = [await openAt('/a'), await openAt('/b')]
  old.lead(1, new ManualQuorum())
  await ship(old, next)
  old.log.commit(1)
  const watch = old.watch({ key: 'watched' })
  const drafts = old.keyspace('drafts', byCity)
  const batch = drafts.batch().put('d0', 'Oslo')
  const writes = [drafts.put('d1', 'Oslo'), drafts.put('d2', 'Oslo'), drafts.put('d3', 'Oslo')]
  old.follow()
  await Promise.all(writes.map((write) => assert.rejects(write, lost)))
  next.lead(2)
  await next.put('watched', 'x')
  await next.keyspace('users', byCity).put('u1', 'Rome')
  await old.log.truncateAfter(1)
  await ship(next, old)
  assert.equal(await stateOf(watch.next()), 'resolved')
  assert.deepEqual([...drafts.range()], [], 'its id now belongs to users')
  old.lead(3)
  await assert.rejects(batch.commit(), notLeader)
  await drafts.put('d4', 'Bern')
  assert.equal(drafts.index('city').get('Bern')?.key, 'd4')
  assert.deepEqual(
    Array.from(old.keyspace('users', byCity).range(), ({ key }) => key),
    ['u1'],
  )
})

test('a snapshot keeps history and the log after it, and a follower honours compactTo', async (t) => {
  const { disk, openAt } = machine(t)
  const leader = await openAt('/a')
  leader.lead(1)
  for (let i = 1; i <= 400; i++) await leader.put('key', `${i}`)
  await leader.compactTo(300)
  assert.ok((await leader.compact({ keepHistory: true })) > 0)
  const snapshot = await leader.log.exportSnapshot()
  await leader.compactTo(350)
  for (let i = 401; i <= 800; i++) await leader.put('key', `${i}`)
  await leader.compact()
  await installSnapshot(disk, '/b', snapshot.chunks)
  const follower = await openAt('/b')
  assert.equal(decodeText(follower.get('key', { at: 300 }) as Uint8Array), '300')
  await ship(leader, follower)
  await snapshot.release()
  assert.equal(read(follower, 'key'), '800')
  assert.throws(() => follower.get('key', { at: 349 }), { code: 'engine.compacted' })
  assert.deepEqual(leader.stats().pins, [])
})

test('a standalone store seeds a replica, which then refuses standalone writes', async (t) => {
  const { openAt } = machine(t)
  const standalone = await openAt('/a', false)
  await standalone.put('a', 'b')
  assert.throws(() => standalone.lead(1), { code: 'engine.not_supported' })
  await standalone.close()
  const seed = await openAt('/a')
  assert.deepEqual([seed.role, read(seed, 'a')], ['follower', 'b'])
  seed.lead(1, new ManualQuorum())
  await Promise.all([assert.rejects(seed.put('a', 'uncommitted'), lost), seed.close()])
  const offline = await openAt('/a', false)
  assert.equal(read(offline, 'a'), 'b')
  await assert.rejects(offline.put('a', 'c'), { code: 'engine.read_only', message: /replica/ })
})

test('the owner reads history, and writes housekeeping without a revision', async (t) => {
  const store = await machine(t).openAt('/a', false)
  const { owner } = store
  for (const key of ['a', 'b', 'c']) await store.put(key, key)
  owner.writeHousekeeping([putChange(160, encodeText('meta'), encodeText('x'), { tag: 1 })])
  owner.write([putChange(0, encodeText('d'), encodeText('d'))])
  assert.deepEqual([owner.revision, store.mayHoldCollections], [4, false])
  assert.deepEqual(
    [1, 3, 4].map((at) => owner.count(0, { at })),
    [1, 3, 4],
  )
  assert.deepEqual(
    Array.from(owner.range(0, { at: 3, offset: 1 }), ({ revision }) => revision),
    [2, 3],
  )
  assert.equal(owner.get(0, encodeText('c'), 0, 1, 2), undefined)
  assert.deepEqual(
    Array.from(owner.changes(1), ({ revision }) => revision),
    [2, 3],
  )
})

test('the golden snapshot, batches and commit mark of format 1 are read', async (t) => {
  const golden = (name: string): Uint8Array =>
    readFileSync(new URL(`../../../fixtures/replica-v1/${name}`, import.meta.url))
  const { disk, openAt } = machine(t)
  await installSnapshot(disk, '/a', [golden('snapshot')])
  const installed = await openAt('/a')
  installed.log.append(golden('batches'))
  await installed.close()
  disk.open('/a/log-00/committed', 'write').write(golden('committed'), 0, 16, 0)
  const store = await openAt('/a')
  assert.deepEqual([keysOf(store), store.log.committed, store.log.head], [['a', 'b', 'c'], 5, 7])
  assert.deepEqual(
    store.log.epochs().map(({ epoch, start }) => `${epoch}@${start}`),
    ['1@1', '4@3', '6@6'],
  )
  assert.equal(await store.contentHash(3), '357591d25c7eb5d9abb3a815fcbb003c6c3fd40e0ca2423ed49238491a8f098a')
})

test('an epoch that is not an integer and an option that is not a boolean are refused', async (t) => {
  const { disk, openAt } = machine(t)
  const store = await openAt('/a')
  for (const epoch of [Number.NaN, 1.5, 2 ** 53, '1', undefined])
    assert.throws(() => store.lead(epoch as number), { code: 'store.bad_argument', message: /epoch/ })
  assert.deepEqual([store.role, store.lead(1)], ['follower', 1])
  for (const replica of ['yes', 'false', 1, null])
    await assert.rejects(openAt('/b', replica as never), { code: 'store.bad_argument', message: /replica/ })
  assert.equal(disk.exists('/b'), false)
})

test('a leader loads the log that it ships, and a follower the records that a batch replaces', async (t) => {
  const { disk, openAt } = machine(t, { imageBytesMax: 0 })
  const [leader, follower] = [await openAt('/a'), await openAt('/b')]
  leader.lead(1)
  const putAll = async (): Promise<void> => {
    for (let i = 0; i < 60; i++) await leader.put(`key-${i}`, new Uint8Array(900))
  }
  await putAll()
  await ship(leader, follower)
  await putAll()
  const expected = leader.log.read(follower.log.head, 8 * KiB)
  assert.ok(expected !== undefined)
  disk.readsAreResident = false
  const reading = retryCold(() => leader.log.read(follower.log.head, 8 * KiB))
  assert.ok(reading instanceof Promise)
  assert.deepEqual(await reading, expected)

  const loading = follower.log.load?.(expected.bytes)
  assert.ok(loading instanceof Promise)
  await loading
  assert.equal(follower.log.load?.(expected.bytes), undefined)
  for (const length of [0, 3, 9, 100]) assert.equal(follower.log.load?.(expected.bytes.subarray(1, length)), undefined)
})

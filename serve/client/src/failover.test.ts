/** The client while replies are lost, nodes stop and leaders change. */

import assert from 'node:assert/strict'
import { Random, seedsFor } from '@orbitkv/base'
import type { ClusterNode } from '@orbitkv/http'
import { collect, openShards, serve, textOf } from '@orbitkv/http/suite'
import { clientOf, proxyTo, testBoth } from './client-suite.ts'

for (const seed of seedsFor('http-failover', { kept: [1], fresh: 0 })) {
  testBoth(`with cut connections, each transaction applies once and a watch sees it once, seed ${seed}`, async (t) => {
    const proxy = await proxyTo(t, await serve(t, await openShards(t, 2)))
    const db = await clientOf(t, proxy.url)
    const random = new Random(seed)
    proxy.fate = () => (random.below(5) === 0 ? 'cut' : 'pass')
    const counts = Array.from({ length: 20 }, (_, i) => String(i + 1))
    const watching = collect(db.watch(), 4 * counts.length)
    const count = async (key: string): Promise<void> => {
      for (const _ of counts) {
        await db.transact(async (tx) => {
          const next = String(Number(textOf(await tx.get(key)) ?? 0) + 1)
          tx.put(key, next)
          tx.put(`{${key}}`, next)
        })
      }
    }
    const [changes] = await Promise.all([watching, count('a'), count('b')])
    for (const key of ['a', '{a}', 'b', '{b}']) {
      assert.equal(textOf(await db.get(key)), counts.at(-1))
      assert.deepEqual(
        changes.filter((change) => textOf(change.key) === key).map(({ value }) => textOf(value)),
        counts,
      )
    }
  })
}

testBoth('a write without an idempotency key is not repeated after a lost reply', async (t) => {
  const shards = await openShards(t)
  const proxy = await proxyTo(t, await serve(t, shards))
  const db = await clientOf(t, proxy.url, { retryWrites: false })
  proxy.fate = () => 'cut'
  await assert.rejects(db.put('a', ''), { code: 'client.connection_lost' })
  assert.equal(shards.stores[0]!.owner.revision, 1)
})

testBoth('a silent node times a call out, or is left for another', async (t) => {
  const server = await serve(t, await openShards(t))
  const proxy = await proxyTo(t, server)
  const alone = await clientOf(t, proxy.url)
  const db = await clientOf(t, [proxy.url, server.url], { attemptTimeout: 1000 })
  proxy.fate = () => 'drop'
  await assert.rejects(alone.get('a', { timeout: 50 }), { code: 'client.timeout' })
  assert.equal(await db.put('a', '', { ifAbsent: true }), 1)
})

testBoth('stopping discovered nodes one by one fails no call and no watch', async (t) => {
  const shards = await openShards(t)
  const nodes: ClusterNode[] = []
  const servers = await Promise.all([0, 1, 2].map(() => serve(t, shards, { nodes })))
  nodes.push(...servers.map(({ url }) => ({ id: url, url })))
  const db = await clientOf(t, servers[0]!.url)
  const watching = collect(db.watch(), 30)
  const revisions: number[] = []
  for (let i = 0; i < 30; i++) {
    const writing = db.put('a', '', { ifRevision: revisions.at(-1) ?? 0 })
    if (i === 10) await servers[0]!.api.close(60_000)
    if (i === 15) shards.host.attach(0, shards.stores[0]!)
    if (i === 20) await servers[1]!.api.close()
    revisions.push(await writing)
  }
  assert.deepEqual(
    (await watching).map(({ revision }) => revision),
    revisions,
  )
})

testBoth('a lagging follower serves only eventual reads; promoted, it honours receipts and cursors', async (t) => {
  const [one, two] = [await openShards(t, 1, { replica: true }), await openShards(t, 1, { replica: true })]
  const [leader, follower] = [one.stores[0]!, two.stores[0]!]
  leader.lead(1)
  one.host.attach(0, leader, { role: 'leader', epoch: 1 })
  let leaderHost = one.host
  two.router.locator = { slots: two.router.slots, locate: (_, replica) => (replica === 'any' ? two.host : leaderHost) }
  const { url } = await serve(t, two)
  const [db, other] = [await clientOf(t, url), await clientOf(t, url)]
  const watching = collect(db.watch(), 2)
  const create = { ifAbsent: true, idempotencyKey: 'create', ack: 'all' } as const
  const settles = t.mock.method(leader.owner, 'settle')
  const revision = await db.put('a', 'one', create)
  assert.ok(settles.mock.calls.some((call) => call.arguments[2] === 'all'))
  assert.equal(await db.get('a', { consistency: 'eventual' }), undefined)
  assert.equal(textOf(await db.get('a', { consistency: 'session' })), 'one')
  assert.equal(await other.get('a', { consistency: 'session' }), undefined)
  assert.equal(textOf(await other.get('a', { session: db.session })), 'one')

  while (follower.log.head < leader.log.head) follower.log.append(leader.log.read(follower.log.head, 4096)!.bytes)
  follower.log.commit(await follower.log.sync())
  one.host.detach(0)
  assert.equal(textOf(await db.get('a', { consistency: 'session' })), 'one')
  const repeated = db.put('a', 'one', create)
  follower.lead(2)
  two.host.attach(0, follower, { role: 'leader', epoch: 2 })
  leaderHost = two.host
  assert.equal(await repeated, revision)
  await db.put('a', 'two', { ifRevision: revision })
  assert.deepEqual(
    (await watching).map(({ value }) => textOf(value)),
    ['one', 'two'],
  )
})

for (const seed of seedsFor('client-lanes', { kept: [1], fresh: 0 })) {
  testBoth(`with cut connections, each write applies once, seed ${seed}`, async (t) => {
    const shards = await openShards(t, 2)
    const server = await serve(t, shards)
    const proxy = await proxyTo(t, server)
    const [db, observer] = [await clientOf(t, proxy.url), await clientOf(t, server.url)]
    const random = new Random(seed)
    const watch = observer.watch()
    await watch.ready
    proxy.fate = () => (random.below(6) === 0 ? 'cut' : 'pass')
    const write = async (key: string): Promise<void> => {
      for (let round = 0; round < 5; round++) {
        const revision = await db.put(key, '', { ifAbsent: true })
        await assert.rejects(db.put(key, '', { ifAbsent: true }), { code: 'store.conflict' })
        await db.put(key, '', { ifRevision: revision })
        await db.put(key, '')
        assert.equal(await db.delete(key), true)
      }
    }
    await Promise.all([...'abcdefgh'].map(write))
    await observer.batch().put('a', 'end').put('b', 'end').commit()
    const values = (await collect(watch, 8 * 5 * 4 + 2)).map(({ value }) => textOf(value))
    assert.equal(values.filter((value) => value === 'end').length, 2)
    const countIn = (keyspace: number): number =>
      shards.stores.reduce((sum, { owner }) => sum + owner.count(keyspace), 0)
    const [receipts, lanes] = [countIn(288), countIn(294)]
    assert.ok(receipts === 0 && lanes <= 2 * 8 + 1, `${receipts} receipts and ${lanes} lane records`)
  })
}

testBoth('a client reports a lost session once, and one that drops the zero of its token reads on', async (t) => {
  const { url } = await serve(t, await openShards(t, 1))
  const db = await clientOf(t, url)
  const revision = await db.put('a', 'one')
  const read = (session: string) =>
    fetch(`${url}/v1/kv/a?consistency=session`, { headers: { 'orbit-session': session } })
  assert.equal((await read(db.session)).headers.get('orbit-session'), `0-16383.0${revision}`)
  assert.equal((await read('0-16383.099')).status, 410)
  assert.equal(await (await read('0-16383.99')).text(), 'one')
  await assert.rejects(db.get('a', { session: '0-16383.099' }), { code: 'routing.session_lost' })
  assert.equal(textOf(await db.get('a', { session: '0-16383.099' })), 'one')
})

/** What snapshots of all shards cost and survive on three simulated nodes. All times are those of the simulated clock. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KvSession } from '@orbitkv/kv'
import { routingErrors } from '@orbitkv/routing'
import { RedisClient } from './simulated-redis.ts'
import { keysOf, put, WideCalls } from './wide-calls.ts'

const snapshotOf = (wide: WideCalls, time?: number) =>
  wide.kv((session) => session.wholeSnapshot({ gte: new Uint8Array(0) }, time))

/** Calls `observe` before each message of the transaction service is sent. */
function onMessages({ cluster }: WideCalls, observe: (kind: string, shard: number) => unknown): void {
  for (const { router } of cluster.machines.map(({ running }) => running!.host)) {
    const call = router.call.bind(router)
    router.call = async (shard, service, request, options) => {
      if (service === 'transactions') await observe((request as { kind: string }).kind, shard)
      return call(shard, service, request, options)
    }
  }
}

/** Repeats each of `writes` until `work` has ended. */
async function beside<Result>(writes: (() => Promise<unknown>)[], work: () => Promise<Result>): Promise<Result> {
  let isOver = false
  const writers = writes.map(async (write) => {
    while (!isOver) await write()
  })
  const ended = work().finally(() => {
    isOver = true
  })
  return (await Promise.all([ended, ...writers]))[0]
}

for (const shards of [3, 30]) {
  test(`on ${shards} shards, a snapshot logs nothing, and takes two rounds, or five beside a write`, async () => {
    const wide = new WideCalls(shards)
    const { clock, machines } = wide.cluster
    await wide.run(async () => {
      const rounds: string[] = []
      onMessages(wide, (kind, shard) => shard === 1 && rounds.push(kind))
      await clock.sleep(20)
      for (const machine of machines) machine.syncDelayMs = 100
      const startedMs = clock.monotonic()
      const first = await snapshotOf(wide)
      assert.ok(first.isWhole && clock.monotonic() - startedMs < 20)
      assert.deepEqual(rounds.splice(0), ['look', 'look'])
      assert.deepEqual(await snapshotOf(wide, clock.now()), first)
      assert.deepEqual(rounds.splice(0), ['trace'])
      for (const machine of machines) machine.syncDelayMs = 1
      const written = machines[0].running!.host.router.slots.shardOfKey(Buffer.from('a'))
      onMessages(wide, (kind, shard) => kind === 'look' && shard === written && wide.write([put('a')]))
      const { token, isWhole } = await snapshotOf(wide)
      assert.deepEqual([isWhole, ...rounds], [true, 'look', 'look', 'pause', 'close', 'open'])
      assert.equal(token.split(',').filter((part, i) => part !== first.token.split(',')[i]).length, 1)
    })
  })
}

test('writers keep 90% of their rate beside one snapshot, and 70% beside 100 callers in a loop', async (t) => {
  const wide = new WideCalls(3)
  await wide.run(async () => {
    const take = async () => assert.ok((await snapshotOf(wide)).isWhole)
    for (const keyCount of [1, 3]) {
      const rate = () => wide.rateOf(4, (caller) => wide.write(keysOf(`c${caller}`, keyCount).map(put)))
      const alone = await rate()
      const [withOne] = await Promise.all([rate(), wide.cluster.clock.sleep(100).then(take)])
      const withMany = await beside(new Array(100).fill(take), rate)
      t.diagnostic(`${keyCount} keys: ${alone}, ${withOne} and ${withMany} writes a second`)
      assert.ok(withOne >= 0.9 * alone && withMany >= 0.7 * alone)
    }
  })
})

for (const [victim, dying] of [
  ['the taker', 0],
  ['a shard', 1],
] as const) {
  test(`if ${victim} hangs while gates are closed, other writes wait under 100 ms, and the snapshot is whole`, async (t) => {
    const wide = new WideCalls(3)
    const { cluster } = wide
    await wide.run(async () => {
      while (new Set([0, 1, 2].map((shard) => cluster.leaderOf(shard) ?? cluster.machines[0])).size < 3)
        await cluster.clock.sleep(500)
      const survivor = cluster.leaderOf(2)!
      const kv = <Result>(run: (session: KvSession) => Promise<Result>) =>
        survivor.request((router) => run(new KvSession(router)))
      let hanging = cluster.leaderOf(dying)!.running
      onMessages(wide, (kind) => {
        if (kind !== 'close') return
        const { process } = hanging ?? {}
        cluster.clock.after(0.3, () => process?.pause())
        hanging = undefined
      })
      const redis = await RedisClient.connect(cluster, survivor)
      const longestMs = [0, 0]
      // The tag a is on shard 2.
      const writes = [
        () => kv((session) => session.write({ kind: 'write', conditions: [], mutations: [put('{a}1')] })),
        () => redis.run(['SET', '{a}2', 'x']),
      ].map((write, i) => async () => {
        const startedMs = cluster.clock.monotonic()
        await write()
        longestMs[i] = Math.max(longestMs[i], cluster.clock.monotonic() - startedMs)
      })
      const { isWhole } = await beside(writes, () => kv((session) => session.wholeSnapshot({ gte: new Uint8Array(0) })))
      t.diagnostic(`the longest writes took ${longestMs.map(Math.round)} ms`)
      assert.ok(isWhole && longestMs.every((ms) => ms > 50 && ms < 100))
    })
  })
}

test('a snapshot is whole where a commit takes longer than the least limit of a gate', async () => {
  const wide = new WideCalls(3)
  await wide.run(async () => {
    for (const machine of wide.cluster.machines) machine.syncDelayMs = 100
    const writes = [0, 1, 2, 3].map((caller) => () => wide.write(keysOf(`c${caller}`, 3).map(put)))
    await beside(writes, async () => {
      for (let count = 0; count < 8; count++) assert.ok((await snapshotOf(wide)).isWhole)
    })
  })
})

test('if only the taker cannot reach a shard, no gate is paused, and the snapshot says that it is not whole', async () => {
  const wide = new WideCalls(3)
  await wide.run(async () => {
    const { token } = await snapshotOf(wide)
    const kinds = new Set<string>()
    onMessages(wide, (kind, shard) => {
      kinds.add(kind)
      if (shard === 2) throw routingErrors.unavailable({ shard })
    })
    assert.deepEqual(await snapshotOf(wide), { token, isWhole: false })
    assert.deepEqual([...kinds], ['snapshot', 'look'])
  })
})

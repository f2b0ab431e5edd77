/** What expires stays expired on several shards: in the parts of transactions, and in snapshots. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { copyValue, putChange } from '@orbitkv/engine'
import { KvSession, type Mutation, parsePosition } from '@orbitkv/kv'
import { preparedKeyspace } from '@orbitkv/transactions'
import { root } from '../support/files.ts'
import { put, WideCalls } from './wide-calls.ts'

/** The tags a and b are on the shards 2 and 0. */
const key = Buffer.from('{a}login')
const rewrite = { op: 'put', key, value: Buffer.from('new'), keepExpiry: true } as const

function hostOf({ cluster }: WideCalls, shard: number) {
  return cluster.leaderOf(shard)!.running!.host
}

/** Runs `step` between the votes of the next transaction and the commit of its part. */
function beforeCommit(wide: WideCalls, step: () => Promise<unknown>): void {
  const { router } = hostOf(wide, 0)
  const { call } = router
  router.call = async (shard, service, request, options) => {
    if ((request as { kind: string }).kind === 'commit') {
      router.call = call
      await step()
    }
    return call.call(router, shard, service, request, options) as Promise<never>
  }
}

test('a put keeps the lifetime that its vote saw', async () => {
  const wide = new WideCalls(3)
  const get = () => wide.kv((session) => session.get(key))
  const lease = (action: 'grant' | 'revoke', id: number) =>
    wide.kv((session) => session.lease({ kind: 'lease', action, id, ttl: 60_000 }))
  const wait = () => wide.cluster.clock.sleep(300)
  const after = async (first: object, change: object, step: () => Promise<unknown>) => {
    await wide.write([{ ...put('{a}login'), ...first } as Mutation])
    const before = await get()
    beforeCommit(wide, step)
    await wide.write([put('{b}visit'), { ...rewrite, ...change }])
    const found = await get()
    return found && { value: Buffer.from(found.value).toString(), hasSameExpiry: found.expiresAt === before!.expiresAt }
  }
  await wide.run(async () => {
    for (const id of [1, 2, 3, 4]) await lease('grant', id)
    assert.deepEqual(await after({ ttl: 60_000 }, {}, wait), { value: 'new', hasSameExpiry: true })
    assert.equal(await after({ ttl: 200 }, {}, wait), undefined)
    assert.deepEqual(await after({ ttl: 200 }, { ttl: 60_000 }, wait), { value: 'new', hasSameExpiry: false })
    assert.equal(await after({ lease: 1 }, {}, () => lease('revoke', 1)), undefined)
    assert.equal(await after({ lease: 2 }, {}, () => lease('revoke', 2).then(() => lease('grant', 2))), undefined)
    const moved = await after({ lease: 3, ttl: 60_000 }, { lease: 4 }, () => lease('revoke', 3))
    assert.deepEqual(moved, { value: 'new', hasSameExpiry: true })
    await lease('revoke', 4)
    assert.equal(await get(), undefined)
  })
})

test('a new leader applies the golden part with its kept expiry, although the record is gone', async () => {
  const wide = new WideCalls(3)
  const golden = readFileSync(join(root, 'fixtures/transactions-v1/kept-expiry.bin'))
  await wide.run(async () => {
    const host = hostOf(wide, 2)
    const { store, epoch } = host.shard(2)!
    store.owner.write([putChange(preparedKeyspace, Buffer.from('a.1\0\0\0\0'), golden)])
    host.attach(2, store, { role: 'leader', epoch })
    await host.router.call(2, 'transactions', { kind: 'commit', id: 'a.1', revision: 1 })
    const record = store.owner.get(0, key, 0, key.length)!
    assert.deepEqual([Buffer.from(copyValue(record)).toString(), record.expiresAt], ['new', 4_102_444_800_000])
  })
})

for (const shards of [1, 3]) {
  test(`a snapshot of ${shards} shards lacks a key that has expired but is not deleted yet`, async (t) => {
    const wide = new WideCalls(shards)
    const { machines } = wide.cluster
    await wide.run(async () => {
      const { store } = hostOf(wide, shards - 1).shard(shards - 1)!
      await wide.write([{ ...put('{a}login'), ttl: 900 } as Mutation])
      // The store's time jumps, and the timer of its deletions has not run yet.
      const processClock = wide.cluster.leaderOf(shards - 1)!.running!.process
      const now = processClock.now.bind(processClock)
      t.mock.method(processClock, 'now', () => now() + 1000)
      const { keysExpired } = store.stats()
      assert.equal(keysExpired, 0)
      const { token } = await wide.kv((session) => session.wholeSnapshot({ gte: Buffer.alloc(0) }))
      const snapshot = parsePosition(token, 'snapshot')
      assert.equal(await machines[0].request((router) => new KvSession(router, { snapshot }).get(key)), undefined)
    })
  })
}

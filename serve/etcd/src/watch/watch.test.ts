/** Watch behaviour that cannot be compared with etcd 3.4: progress, compaction, slow clients and leader changes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { etcdShard } from '@orbitkv/routing'
import { allKeys } from '../key-range.ts'
import { bytes, startHarness, text, watch } from '../server-suite.ts'
import { rpc } from '../wire/methods.ts'

const key = bytes('k')

test('progress follows every event up to its revision, also while a watcher catches up', async (t) => {
  const { client, put } = await startHarness(t)
  for (let i = 0; i < 30; i++) await put('k', 'x'.repeat(100_000))
  const stream = await watch(client, { key, start_revision: 2 })
  let seen = 1
  for (let round = 0; round < 20; round++) {
    const acknowledged = await put('k', '')
    stream.send({ progress_request: {} })
    const racing = put('k', '')
    let response = await stream.next()
    for (; response.watch_id !== -1n; response = await stream.next()) {
      for (const { kv } of response.events) assert.equal(kv?.mod_revision, ++seen)
    }
    assert.equal(response.header?.revision, seen)
    assert.ok(seen >= acknowledged)
    await racing
  }
})

test('an idle watcher gets periodic progress, and a cancelled one nothing more', async (t) => {
  const { client, put } = await startHarness(t, { limits: { progressIntervalMs: 10 } })
  const stream = await watch(client, { key, progress_notify: true })
  const revision = await put('other', '')
  while ((await stream.next()).header?.revision !== revision);
  stream.send({ cancel_request: {} })
  while (!(await stream.next()).canceled);
  await put('k', '')
  stream.send({ progress_request: {} })
  assert.equal((await stream.next()).watch_id, -1n)
})

test('a watch may start at the compaction revision, but not before it', async (t) => {
  const { client, put } = await startHarness(t)
  await put('k', 'old')
  await client.call(rpc.deleteRange, { key })
  await put('k', 'new')
  await client.call(rpc.compact, { revision: 3 })
  await client.call(rpc.defragment, {})
  const events = await (await watch(client, { key, start_revision: 3, prev_kv: true })).eventsThrough(4)
  assert.deepEqual(
    events.map(({ type, prev_kv }) => `${type} ${text(prev_kv?.value)}`),
    ['DELETE old', 'PUT '],
  )
  const refusal = await (await watch(client, { key, start_revision: 2 })).next()
  assert.deepEqual([refusal.canceled, refusal.compact_revision], [true, 3])
})

test('a client that does not read delays nobody, and later gets every event or a compaction error', async (t) => {
  const { client, put } = await startHarness(t)
  const [fast, slow, late] = [await watch(client, { key }), await watch(client, { key }), await watch(client, { key })]
  const revisions: number[] = []
  for (let i = 0; i < 24; i++) {
    revisions.push(await put('k', 'x'.repeat(500_000)))
    assert.equal((await fast.next()).events[0]?.kv?.mod_revision, revisions[i])
  }
  assert.deepEqual(
    (await slow.eventsThrough(25)).map(({ kv }) => kv?.mod_revision),
    revisions,
  )
  await client.call(rpc.compact, { revision: 25 })
  await client.call(rpc.defragment, {})
  let response = await late.next()
  while (!response.canceled && response.header?.revision !== 25) response = await late.next()
  assert.equal(response.compact_revision, 25, 'its events were not buffered')
})

test('a large revision is split only for a watcher that allows fragments', async (t) => {
  const { client, put } = await startHarness(t)
  for (const name of 'abc') await put(name, 'x'.repeat(600_000))
  const whole = await watch(client, { ...allKeys, prev_kv: true })
  const split = await watch(client, { ...allKeys, prev_kv: true, fragment: true })
  await client.call(rpc.deleteRange, allKeys)
  const responses = [await whole.next(), await split.next(), await split.next()]
  assert.deepEqual(
    responses.map(({ events, fragment }) => `${events.length} ${fragment}`),
    ['3 false', '2 true', '1 false'],
  )
})

test('watches and leases continue across a role change', async (t) => {
  const { client, put, host, store, skip } = await startHarness(t)
  const { ID } = await client.call(rpc.leaseGrant, { TTL: 1000 })
  const stream = await watch(client, allKeys)
  await put('leased', '', ID)
  await skip(900_000)
  host.detach(etcdShard)
  const waiting = put('k', '')
  host.attach(etcdShard, store, { role: 'leader', epoch: 1 })
  await waiting
  await skip(900_000)
  assert.equal((await client.call(rpc.leaseKeepAlive, { ID })).TTL, 1000)
  await skip(900_000)
  assert.equal((await client.call(rpc.range, allKeys)).count, 2)
  await skip(100_000)
  const events = await stream.eventsThrough(4)
  assert.deepEqual(
    events.map(({ type, kv }) => `${type} ${text(kv?.key)}`),
    ['PUT leased', 'PUT k', 'DELETE leased'],
  )
})

test('watchers that resume on several streams share the log, and each gets its own events', async (t) => {
  const { client, put, store } = await startHarness(t)
  const busy = Array.from({ length: 100 }, (_, i) => ({ request_put: { key: bytes(`busy/${i}`) } }))
  const rounds = 200
  for (let round = 0; round < rounds; round++) {
    await client.call(rpc.txn, { success: [...busy, { request_put: { key: bytes(`quiet/${round % 50}`) } }] })
  }
  let batches = 0
  const changes = store.owner.changes.bind(store.owner)
  t.mock.method(store.owner, 'changes', function* (revision: number) {
    for (const batch of changes(revision)) {
      batches++
      yield batch
    }
  })
  const starts = Array.from({ length: 50 }, (_, i) => 2 + ((i * 37) % 100))
  await Promise.all(
    starts.map(async (start_revision, i) => {
      const stream = await watch(client, { key: bytes(`quiet/${i}`), start_revision, prev_kv: i % 2 === 0 })
      const revisions = [2, 52, 102, 152].map((first) => first + i).filter((revision) => revision >= start_revision)
      const events = await stream.eventsThrough(152 + i)
      assert.deepEqual(
        events.map(({ kv, prev_kv }) => [kv?.mod_revision, prev_kv?.mod_revision]),
        revisions.map((revision) => [revision, i % 2 === 0 && revision > 51 ? revision - 50 : undefined]),
      )
      const live = await put(`quiet/${i}`, '')
      assert.equal((await stream.eventsThrough(live)).length, 1)
    }),
  )
  assert.ok(batches < 5 * rounds, `${batches} batches were read`)
})

test('progress is in order while a page is handed to many watchers in slices', async (t) => {
  const { client } = await startHarness(t)
  const stream = await watch(client, allKeys)
  const watchers = 100
  for (let i = 1; i < watchers; i++) stream.send({ create_request: allKeys })
  for (let i = 1; i < watchers; i++) await stream.next()
  const success = Array.from({ length: 100 }, (_, i) => ({ request_put: { key: bytes(`${i}`) } }))
  const writing = Promise.all(Array.from({ length: 5 }, () => client.call(rpc.txn, { success })))
  const seen = Array<number>(watchers).fill(1)
  for (let progress = 0; progress < 6; ) {
    stream.send({ progress_request: {} })
    let response = await stream.next()
    for (; response.watch_id !== -1n; response = await stream.next()) {
      seen[Number(response.watch_id)] = response.events.at(-1)!.kv!.mod_revision
    }
    progress = response.header!.revision
    assert.deepEqual(seen, Array(watchers).fill(progress))
  }
  await writing
})

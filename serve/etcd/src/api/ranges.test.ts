/** A range that is read and sent in parts gives the same result as one that is read in a single call. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB, Random, seedsFor } from '@orbitkv/base'
import { GrpcClient, type Init } from '@orbitkv/grpc'
import { etcdShard } from '@orbitkv/routing'
import { allKeys } from '../key-range.ts'
import { bytes, type Harness, startHarness } from '../server-suite.ts'
import { decodeSnapshot } from '../transfer/snapshot.ts'
import { type KeyValue, RangeRequest, RangeResponse, TxnResponse } from '../wire/kv.ts'
import { rpc } from '../wire/methods.ts'

const keyCount = 400

async function fill({ client }: Harness, random: Random): Promise<void> {
  for (let round = 0; round < 20; round++) {
    const success = Array.from({ length: 40 }, (_, i) => ({
      request_put: { key: bytes(`k${((round * 7) % 10) + 10 * i}`), value: Buffer.alloc(3000, random.below(50)) },
    }))
    await client.call(rpc.txn, { success })
  }
}

/** Reads a range in one call, as a listener of cluster version 1 does. */
async function whole({ host }: Harness, request: Init<RangeRequest>): Promise<RangeResponse> {
  const sent = { operation: 'range', request: RangeRequest.create(request), caller: 'server' }
  return RangeResponse.create((await host.router.call<RangeResponse>(etcdShard, 'etcd', sent)).value)
}

for (const seed of seedsFor('paged-ranges', { kept: [1], fresh: 1 })) {
  test(`every kind of range is the same in parts, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const harness = await startHarness(t)
    await fill(harness, random)
    for (let round = 0; round < 40; round++) {
      const request: Init<RangeRequest> = {
        ...random.pick([allKeys, { key: bytes('k13'), range_end: bytes('k8') }]),
        limit: random.pick([0, 0, 1, 86, 87, 88, 200, keyCount]),
        revision: random.pick([0, 15]),
        sort_order: random.pick(['NONE', 'ASCEND', 'DESCEND'] as const),
        sort_target: random.pick(['KEY', 'KEY', 'MOD', 'VALUE'] as const),
        min_mod_revision: random.pick([0, 0, 14]),
        keys_only: random.chance(4),
        count_only: random.chance(10),
      }
      assert.deepEqual(await harness.client.call(rpc.range, request), await whole(harness, request))
    }
  })
}

test('a transaction that only reads is answered in parts, as gRPC and as JSON', async (t) => {
  const harness = await startHarness(t)
  await fill(harness, new Random(1))
  const reads = [{ request_range: { key: bytes('none') } }, { request_range: allKeys }]
  const request = { success: [...reads, { request_txn: { success: reads } }] }
  const response = await harness.client.call(rpc.txn, request)
  const { kvs } = await whole(harness, allKeys)
  assert.deepEqual(response.responses[1]?.response_range?.kvs, kvs)
  assert.deepEqual(response.responses[2]?.response_txn?.responses[1]?.response_range?.kvs, kvs)
  const body = JSON.stringify(rpc.txn.request.toJson(request))
  const reply = await fetch(`${harness.url}/v3/kv/txn`, { method: 'POST', body })
  assert.equal(await reply.text(), `${JSON.stringify(TxnResponse.toJson(response))}\n`)
})

const readers: Record<string, (harness: Harness) => Promise<KeyValue[]>> = {
  range: async ({ client }) => (await client.call(rpc.range, allKeys)).kvs,
  async snapshot({ client }) {
    const stream = client.stream(rpc.snapshot)
    stream.send({})
    const file = Buffer.concat((await Readable.from(stream.responses).toArray()).map(({ blob }) => blob))
    return (await Readable.from(decodeSnapshot(() => Readable.from([file]))).toArray()).flatMap(({ kvs }) => kvs)
  },
}

for (const [name, read] of Object.entries(readers)) {
  test(`a ${name} keeps its revision through writes and compaction, and then lets it go`, async (t) => {
    const harness = await startHarness(t)
    const { client, host, store } = harness
    await fill(harness, new Random(1))
    const expected = await whole(harness, allKeys)
    const call = host.call.bind(host)
    let pages = 0
    t.mock.method(host, 'call', async (sent: Parameters<typeof call>[0]) => {
      if ((sent.request as { operation: string }).operation === 'rangePage' && pages++ === 0) {
        await client.call(rpc.deleteRange, allKeys)
        await client.call(rpc.compact, { revision: await harness.put('k', '') })
        await client.call(rpc.defragment, {})
      }
      return call(sent)
    })
    assert.deepEqual(await read(harness), expected.kvs)
    assert.ok(pages >= 4)
    await client.call(rpc.defragment, {})
    assert.equal(store.stats().oldestRevision, store.publishedRevision - 1)
  })
}

test('ranges that outgrow their reservations are built one at a time', async (t) => {
  const { url, host, client } = await startHarness(t, { clients: { congestedBytes: 12 * MiB } })
  const pageCount = 16
  for (let page = 0; page < pageCount; page++)
    await client.call(rpc.put, { key: bytes(`${page}`), value: Buffer.alloc(MiB) })
  const call = host.call.bind(host)
  let pages = 0
  let pagesAtFirstEnd: number | undefined
  t.mock.method(host, 'call', async (sent: Parameters<typeof call>[0]) => {
    const reply = await call(sent)
    pages++
    // The first turn outlasts a check of its progress.
    if (pages > pageCount && pagesAtFirstEnd === undefined) await sleep(600)
    if (Object(reply.value).page && Object(reply.value).rest === undefined) pagesAtFirstEnd ??= pages
    return reply
  })
  const readers = Array.from({ length: 3 }, () => new GrpcClient(url))
  const replies = await Promise.all(
    readers.map((reader) => reader.call(rpc.range, allKeys).finally(() => reader.close())),
  )
  for (const { kvs } of replies) assert.equal(kvs.length, pageCount)
  assert.ok(pagesAtFirstEnd! <= 2 * pageCount, `${pagesAtFirstEnd} pages were in memory`)
})

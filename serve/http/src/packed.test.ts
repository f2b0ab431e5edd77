/** Version 3 of the packed bodies: their golden bytes, and bodies that are damaged or too large. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { copyValue } from '@orbitkv/engine'
import { encode } from '@orbitkv/transport'
import { ByteWriter, type PackedOperation, readOperations, readResults, writeOperation } from '@orbitkv/wire'
import { openShards, serve } from './server-suite.ts'

interface Exchange {
  readonly what: string
  readonly path: string
  readonly sequence?: string
  readonly request: string
  readonly reply: string
}

const golden: { declaration: object[]; conversation: Exchange[]; track: string } = JSON.parse(
  readFileSync(new URL('../../../fixtures/client-wire-v3/golden.json', import.meta.url), 'utf8'),
)
const fromHex = (text: string): Buffer => Buffer.from(text, 'hex')
const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

async function start(t: TestContext) {
  const shards = await openShards(t)
  const server = await serve(t, shards)
  for (const step of golden.declaration) await server.send('POST /v1/keyspace', step)
  async function post({ path, sequence }: Pick<Exchange, 'path' | 'sequence'>, body: Uint8Array) {
    const headers = sequence === undefined ? {} : { 'orbit-sequence': sequence }
    const response = await fetch(server.url + path, { method: 'POST', headers, body: new Uint8Array(body) })
    return { status: response.status, body: new Uint8Array(await response.arrayBuffer()) }
  }
  return { ...shards, server, post, owner: shards.stores[0].owner }
}

function bodyOf(operations: readonly PackedOperation<Uint8Array | string>[]): Uint8Array {
  const writer = new ByteWriter()
  for (const [index, operation] of operations.entries()) writeOperation(writer, index, operation)
  return writer.written()
}

test('the golden requests get the golden replies, and make the golden messages and record of their track', async (t) => {
  const { post, owner, router } = await start(t)
  const mocks = (['call', 'callAtOnce'] as const).map((name) => t.mock.method(router, name).mock)
  for (const exchange of golden.conversation) {
    const request = fromHex(exchange.request)
    assert.equal(toHex(bodyOf(readOperations(request))), exchange.request, exchange.what)
    assert.equal(toHex((await post(exchange, request)).body), exchange.reply, exchange.what)
  }
  assert.deepEqual(
    Array.from(owner.range(294, {}), (record) => toHex(copyValue(record))),
    [golden.track],
  )
  for (const kind of ['writes', 'scans']) {
    const { arguments: sent, result } = mocks
      .flatMap(({ calls }) => calls)
      .find((call) => Object(call.arguments[2]).kind === kind)!
    const path = new URL(`../../../fixtures/cluster-v8/${kind}.bin`, import.meta.url)
    assert.deepEqual(encode([sent[2], (await result)?.value]), readFileSync(path), kind)
  }
})

test('the golden write across shards and the golden count get their replies', async (t) => {
  const server = await serve(t, await openShards(t, 2))
  const path = new URL('../../../fixtures/client-wire-v4/across-shards.json', import.meta.url)
  for (const { what, path: route, request, reply } of JSON.parse(readFileSync(path, 'utf8')) as Exchange[]) {
    assert.equal(toHex(bodyOf(readOperations(fromHex(request)))), request, what)
    const response = await fetch(server.url + route, { method: 'POST', body: new Uint8Array(fromHex(request)) })
    assert.equal(toHex(new Uint8Array(await response.arrayBuffer())), reply, what)
  }
})

for (const seed of seedsFor('packed bodies', { kept: [], fresh: 1 })) {
  test(`a damaged body decodes or is malformed, and then runs nothing, seed ${seed}`, async (t) => {
    const { post, owner, server } = await start(t)
    const random = new Random(seed)
    for (let round = 0; round < 5000; round++) {
      const exchange = random.pick(golden.conversation)
      const whole = fromHex(exchange.request)
      for (let left = random.between(1, 3); left > 0; left--)
        whole[random.below(whole.length)] = random.pick([0, 1, 2, 3, 5, 6, 16, 32, 255, random.below(256)])
      const body = random.chance(8) ? whole.subarray(0, random.below(whole.length)) : whole
      let isMalformed = false
      try {
        readOperations(body)
      } catch (error) {
        assert.match(Object(error).code, /^wire\.(malformed|too_large)$/)
        isMalformed = true
      }
      if (round % (isMalformed ? 100 : 10) !== 0) continue
      const { revision } = owner
      const reply = await post({ path: `${exchange.path}?timeout=1000` }, body)
      assert.deepEqual(server.internalErrors, [], toHex(body))
      assert.ok(isMalformed ? reply.status === 400 : reply.status < 500, `${reply.status} for ${toHex(body)}`)
      if (isMalformed) assert.equal(owner.revision, revision)
      if (reply.status === 200 && exchange.path !== '/v1/txn') readResults(reply.body)
    }
  })
}

test('a body past a limit is refused whole', async (t) => {
  const { post, owner } = await start(t)
  const { revision } = owner
  const put = { op: 'put', key: 'a', value: '' } as const
  const write = (...operations: PackedOperation<string>[]) =>
    ({ op: 'write', key: '', write: { intent: 'batch', conditions: [], operations } }) as const
  const many = <Item>(count: number, item: Item): Item[] => new Array(count).fill(item)
  const update = { name: 'all', version: 1, unique: false, before: [], after: many(1000, new Uint8Array(0)) }
  const scan = (limit: number) => ({ op: 'scan', key: '', scan: { limit } }) as const
  for (const [path, operations] of [
    ['write', [put, write(...many(10_001, put))]],
    ['write', many(3, write(...many(7000, put)))],
    ['write', [write(...many(501, { ...put, indexed: { replaces: 0, updates: [update] } }))]],
    ['write', [write({ ...put, indexed: { replaces: 0, updates: many(65, { ...update, after: [] }) } })]],
    ['write', [write(write(put))]],
    ['write', [{ ...put, keyspace: { name: 'k'.repeat(256), keyCodec: '' } }]],
    ['scan', [scan(1000), scan(25)]],
  ] as const)
    assert.equal((await post({ path: `/v1/packed/${path}` }, bodyOf(operations))).status, 400)
  assert.equal(owner.revision, revision)
})

test('a request runs nothing if one of its atomic writes would have to be divided among shards', async (t) => {
  const shards = await openShards(t, 2)
  const { url } = await serve(t, shards)
  const put = (key: string) => ({ op: 'put', key, value: '' }) as const
  const body = bodyOf([
    { op: 'write', key: '', write: { intent: 'batch', conditions: [], operations: [put('a'), put('b')] } },
    put('b'),
  ])
  const reply = await fetch(`${url}/v1/packed/write`, { method: 'POST', body: new Uint8Array(body) })
  const codes = readResults(new Uint8Array(await reply.arrayBuffer())).map((result) => Object(result).error?.code)
  assert.deepEqual(
    [codes, shards.stores.map(({ owner }) => owner.revision)],
    [
      ['kv.spans_shards', 'kv.spans_shards'],
      [0, 0],
    ],
  )
})

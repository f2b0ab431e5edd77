/** The HTTP API and its client over cold values, with a directory as the object store. */

import assert from 'node:assert/strict'
import { renameSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { connect } from '@orbitkv/client'
import { hostShards, serve } from '@orbitkv/http/suite'
import { asDatabase, open, tiersOf } from 'orbitkv'
import { directories, fill, keyOf, valueOf } from './stores.ts'

async function serveCold(t: TestContext) {
  const { data, coldTarget } = directories(t)
  const store = await open(data, { backend: 'lsm_tree', tiering: { coldTarget } })
  const shards = hostShards(t, [store])
  await fill(store)
  await tiersOf(store).move('cold')
  return { server: await serve(t, shards), takeDown: () => renameSync(coldTarget, `${coldTarget}-down`) }
}

const operations = [
  { op: 'put', key: 'new', value: 'once', ifRevision: 0 },
  { op: 'get', key: keyOf(1) },
  { op: 'put', key: keyOf(1), value: 'replaced' },
  { op: 'get', key: keyOf(1) },
]
type Result = { entry?: { value: string }; error?: { code: string } }
const summaryOf = ({ entry, error }: Result) => entry?.value ?? error?.code ?? 'written'

test('a batch fetches a value between its writes, and keeps its order', async (t) => {
  const { server } = await serveCold(t)
  const { json } = await server.send('POST /v1/batch', { operations })
  assert.deepEqual(json.results.map(summaryOf), ['written', valueOf(1), 'written', 'replaced'])
})

test('without the object store, only reads of cold values fail', async (t) => {
  const { server, takeDown } = await serveCold(t)
  takeDown()
  const { json } = await server.send('POST /v1/batch', { operations })
  assert.deepEqual(json.results.map(summaryOf), ['written', 'engine.cold_failed', 'written', 'replaced'])
  const path = `/v1/kv/${keyOf(2)}`
  assert.equal((await server.send(`GET ${path}`)).json.error.code, 'engine.cold_failed')
  const { status, headers } = await server.send(`HEAD ${path}`)
  assert.deepEqual([status, Number(headers['content-length'])], [200, valueOf(2).length])
  const db = await connect(server.url, { timeout: 5000 })
  t.after(() => db.close())
  assert.deepEqual([await db.has(keyOf(2)), await db.has('absent')], [true, false])
})

test("the client's hot reads do not wait for the cold ones of the same turn", async (t) => {
  const { server } = await serveCold(t)
  const db = await connect(server.url)
  t.after(() => db.close())
  await db.put('hot', 'value')
  const readCount = (): number => server.replies.filter((name) => name === 'packedRead').length
  const [cold, readsUntilHot] = await Promise.all([db.get(keyOf(1)), db.get('hot').then(readCount)])
  assert.deepEqual([Buffer.from(cold!).toString(), readsUntilHot, readCount()], [valueOf(1), 1, 2])
})

test("the client's page of hot keys does not wait for a page with a cold value", async (t) => {
  const { server } = await serveCold(t)
  const db = asDatabase(await connect(server.url))
  t.after(() => db.close())
  await db.put('hot', 'value')
  const scanCount = (): number => server.replies.filter((name) => name === 'packedScan').length
  const pages = [db.page({ gte: keyOf(1), limit: 1 }), db.page({ prefix: 'hot' }).then(scanCount)] as const
  const [{ entries }, scansUntilHot] = await Promise.all(pages)
  assert.deepEqual([Buffer.from(entries[0].value).toString(), scansUntilHot, scanCount()], [valueOf(1), 1, 2])
})

/** What tools ask: the list of keyspaces, the caller's rights, and histories across deletions. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openShards, serve } from './server-suite.ts'

const keyspace = { name: 'users', keyCodec: 'utf8' }

test('a history goes on through deletions, page by page, for keys and for records', async (t) => {
  const { send } = await serve(t, await openShards(t))
  for (const named of [undefined, keyspace]) {
    const prefix = named?.name ?? 'plain'
    for (const step of ['1', '2', '', '3', '', '4', '']) {
      const operation = step === '' ? { op: 'delete' } : { op: 'put', value: prefix + step }
      await send('POST /v1/batch', { operations: [{ ...operation, key: 'k', keyspace: named }] })
    }
    for (const limit of [1, 3, 100]) {
      const found = []
      for (let cursor = ''; cursor !== null; ) {
        const query = new URLSearchParams({ limit: `${limit}`, ...(cursor && { cursor }) })
        const { json } = await send(`GET /v1/history/k?${query}${named ? '&keyspace=users&keyCodec=utf8' : ''}`)
        for (const { value, revision, deletedIn = revision } of json.entries) found.push([value, deletedIn - revision])
        cursor = json.cursor
      }
      assert.deepEqual(found, [
        [`${prefix}4`, 1],
        [`${prefix}3`, 1],
        [`${prefix}2`, 1],
        [`${prefix}1`, 0],
      ])
    }
  }
})

test('listing a keyspace reads as many records of a large one as of a small one', async (t) => {
  const shards = await openShards(t)
  const { send } = await serve(t, shards)
  const { owner } = shards.stores[0]!
  const users = shards.stores[0]!.keyspace<{ age: number }>('users', { indexes: { byAge: { fields: ['age'] } } })
  const range = owner.range.bind(owner)
  let read = 0
  t.mock.method(owner, 'range', function* (...args: Parameters<typeof range>) {
    for (const record of range(...args)) {
      read++
      yield record
    }
  })
  const reads = []
  for (const size of [1000, 20_000]) {
    for (let first = 0; first < size; first += 1000) {
      const batch = users.batch()
      for (let id = first; id < first + 1000; id++) batch.put(`${100_000 + id}`, { age: 10 + (id % 90) })
      await batch.commit()
    }
    read = 0
    const [{ indexes, ...listed }] = (await send('GET /v1/keyspaces')).json.keyspaces
    assert.deepEqual(listed, { ...keyspace, valueCodec: 'structured', records: size, bytes: size * 16 })
    assert.deepEqual([indexes[0].label, indexes[0].isBuilt], ['byAge', true])
    for (const index of ['', `&index=${encodeURIComponent(indexes[0].name)}`])
      assert.equal((await send(`GET /v1/kv?keyspace=users&keyCodec=utf8&limit=26${index}`)).json.entries.length, 26)
    reads.push(read)
  }
  assert.ok(reads[0] > 52 && reads[0] === reads[1], `${reads}`)
})

test('the list says how far the build of an index has come', async (t) => {
  const shards = await openShards(t)
  const { send } = await serve(t, shards)
  const batch = shards.stores[0]!.keyspace('users').batch()
  // The last record is a duplicate, which holds the build in its middle.
  for (let id = 0; id < 1000; id++) batch.put(`${1000 + id}`, { n: id % 999 })
  await batch.commit()
  const users = shards.stores[0]!.keyspace('users', { indexes: { byN: { fields: ['n'], unique: true } } })
  await assert.rejects(users.index('byN').ready(), { code: 'store.not_unique' })
  const [{ isBuilt, scanned, failure }] = (await send('GET /v1/keyspaces')).json.keyspaces[0].indexes
  assert.ok(!isBuilt && scanned > 0 && scanned < 1000, `${scanned}`)
  assert.match(failure, /unique index byN/)
})

test('a user sees only the keyspaces and histories of their rights, and is told what a write would answer', async (t) => {
  const shards = await openShards(t)
  const { send, access } = await serve(t, shards)
  const names = ['hidden', 'read', 'written']
  for (const name of names) await shards.stores[0]!.keyspace(name).put('k', 1)
  const rules = ['on', '>pw', '+@all', '%R~keyspace:read:*', '~keyspace:written:*', '~k']
  await access.update((users) => users.set('clerk', rules))
  const ask = (line: string, body?: object) => send(line, body, { authorization: `Basic ${btoa('clerk:pw')}` })
  const listed: { name: string }[] = (await ask('GET /v1/keyspaces')).json.keyspaces
  assert.deepEqual(
    listed.map(({ name }) => name),
    ['read', 'written'],
  )
  const found = []
  for (const name of names) {
    const on = { key: 'k', keyspace: { ...keyspace, name } }
    const put = await ask('POST /v1/batch', { operations: [{ op: 'put', value: '2', ...on }] })
    found.push([
      (await ask(`GET /v1/keyspaces?name=${name}`)).status,
      (await ask(`GET /v1/history/k?keyspace=${name}&keyCodec=utf8`)).status,
      (await ask('POST /v1/rights', { checks: [{ command: 'set', write: true, ...on }] })).json.allowed[0],
      (put.json.error ?? put.json.results[0].error)?.status ?? 200,
    ])
  }
  assert.deepEqual(found, [
    [403, 403, false, 403],
    [200, 200, false, 403],
    [200, 200, true, 200],
  ])
})

test('a refusal names the keyspace, but not the key', async (t) => {
  const { send, access } = await serve(t, await openShards(t))
  await access.update((users) => users.set('clerk', ['on', '>pw', '+@all', '~app:*']))
  const headers = { authorization: `Basic ${btoa('clerk:pw')}` }
  const { message } = (await send('GET /v1/history/secret?keyspace=issues&keyCodec=utf8', undefined, headers)).json
    .error
  assert.match(message, /starts with keyspace:issues:\)$/)
  assert.doesNotMatch(message, /secret/)
})

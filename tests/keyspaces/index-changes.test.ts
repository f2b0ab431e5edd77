/** Programs that add and drop indexes through the client, and do not await `ready` for each. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { asDatabase, open, utf8 } from 'orbitkv'
import { type Client, connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'

const by = (value: string): string => value
const definitionOf = (...names: string[]) => ({
  key: utf8,
  value: utf8,
  indexes: Object.fromEntries(names.map((name) => [name, { by, unique: true }])),
})

async function start(t: TestContext) {
  const owner = await open(temporaryFolder(t).path, { share: true, durability: 'none', reserveBytes: 0 })
  const clients: Client[] = []
  t.after(() => Promise.all(clients.map((client) => client.close())).then(() => owner.close()))
  async function clientWith(...indexes: string[]) {
    const client = asDatabase(await connect(owner.path))
    clients.push(client)
    return client.keyspace('names', definitionOf(...indexes))
  }
  return { owner, clients, clientWith }
}

for (const state of ['new', 'dropped']) {
  test(`a ${state} index answers some time after the use of another`, async (t) => {
    const { clientWith } = await start(t)
    await (await clientWith('first', ...(state === 'dropped' ? ['second'] : []))).put('1', 'Ann')
    if (state === 'dropped') await (await clientWith()).dropIndex('second')
    const names = await clientWith('first', 'second')
    await names.index('first').ready()
    // Release 0.6.0 builds the second index during this pause.
    await realClock.sleep(300)
    const [found, count] = await Promise.all([names.index('second').get('Ann'), names.index('second').count()])
    assert.deepEqual([found?.key, count], ['1', 1])
  })
}

for (const client of ['a new client', 'the same client']) {
  test(`a read by ${client} builds a second index for other clients, snapshots and uniqueness`, async (t) => {
    const { owner, clients, clientWith } = await start(t)
    const first = { by: (_: string, key: string): string => key }
    const before = { key: utf8, value: utf8, indexes: { first } }
    const after = { ...before, indexes: { first, second: { by, unique: true } } }
    await clientWith()
    await clients[0].keyspace('names', before).put('1', 'Ann')
    await clients[0].keyspace('names', before).index('first').ready()
    if (client === 'a new client') await clientWith()
    const db = clients.at(-1)!
    const names = db.keyspace('names', after)
    await names.index('first').count()
    await assert.rejects(async () => owner.keyspace('names', before).put('2', 'Bob'), /second/)
    const reader = await open(owner.path, { readOnly: true })
    await eventually(() => reader.keyspace('names', after).index('second').get('Ann')).finally(() => reader.close())
    const snapshot = await db.snapshot()
    assert.equal((await names.at(snapshot).index('second').get('Ann'))?.key, '1')
    await assert.rejects(names.put('2', 'Ann'), { code: 'store.not_unique' })
  })
}

test('a transaction uses a new index after another read', async (t) => {
  const { clients, clientWith } = await start(t)
  await (await clientWith('first')).put('1', 'Ann')
  const names = await clientWith('first', 'second')
  await names.index('first').ready()
  await realClock.sleep(300)
  const found = await clients[1].transact(async (tx) => {
    const name = await names.in(tx).get('1')
    return names.in(tx).index('second').get(String(name))
  })
  assert.equal(found?.key, '1')
})

test('look-ups rebuild an index that an earlier program has dropped', async (t) => {
  const { clientWith } = await start(t)
  await (await clientWith('first')).put('1', 'Ann')
  await (await clientWith()).dropIndex('first')
  const index = (await clientWith('first')).index('first')
  await index.get('Ann').catch(({ code }) => assert.equal(code, 'store.index_building'))
  await eventually(() => index.get('Ann'))
})

test('an index that a client has dropped stays dropped while the owner writes', async (t) => {
  const { owner, clientWith } = await start(t)
  const names = owner.keyspace('names', definitionOf('first'))
  await names.put('1', 'Ann')
  const script = await clientWith()
  await script.dropIndex('first')
  await names.put('2', 'Ann')
  await script.put('3', 'Ann')
  assert.throws(() => names.index('first').get('Ann'), { code: 'store.no_such_index' })
})

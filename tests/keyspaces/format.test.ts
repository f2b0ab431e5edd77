/** The golden directories of docs/formats/keyspaces-v1.md, keyspaces-v2.md and keyspaces-v3.md, read and written through the client. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { asDatabase, type Database, jsonOf, open, openDatabase, type Store, tuple, utf8 } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { z } from 'zod'
import { root, temporaryFolder } from '../support/files.ts'
import { definition } from './programs.ts'

async function share(t: TestContext, fixture: string): Promise<{ owner: Database; client: Database }> {
  const { path } = temporaryFolder(t)
  cpSync(join(root, 'fixtures', fixture, 'store'), path, { recursive: true })
  const owner = asDatabase(await open(path, { share: true }))
  const client = asDatabase(await connect(path))
  t.after(() => client.close().then(() => owner.close()))
  return { owner, client }
}

test('the indexes of format 1 serve a client without a rebuild', async (t) => {
  const users = (await share(t, 'keyspaces-v1')).client.keyspace('users', {
    key: utf8,
    value: jsonOf<{ email: string; city: string[] }>(),
    indexes: { byEmail: { by: (user) => user.email, unique: true }, byCity: { by: (user) => user.city } },
  })
  await assert.rejects(users.put('d', { email: 'b@example.org', city: [] }), { code: 'store.not_unique' })
  await users.put('d', { email: 'old@example.org', city: ['nl', 'Delft'] })
  const { entries } = await users.index('byCity').page({ prefix: 'nl' })
  assert.deepEqual(
    entries.map(({ key }) => key),
    ['d', 'b', 'a'],
  )
})

for (const side of ['owner', 'client'] as const) {
  test(`format 2 opens whole, and the ${side} finds the duplicate in a client's unfinished build`, async (t) => {
    const users = (await share(t, 'keyspaces-v2'))[side].keyspace('users', definition)
    const ann = { email: 'same', joined: new Date(5), tags: new Set(['x', 'y']) }
    assert.deepEqual((await users.index('joined').get(new Date(5)))?.value, ann)
    assert.equal(await users.index('tags').count(), 3)
    await assert.rejects(users.index('email').ready(), { code: 'store.not_unique' })
    await users.delete('bob')
    await users.index('email').ready()
    assert.equal((await users.index('email').get('same'))?.key, 'ann')
  })
}

for (const side of ['owner', 'client'] as const) {
  test(`the indexes of fields of format 3 are maintained for the ${side}, and need no rebuild`, async (t) => {
    const db = await openDatabase((await share(t, 'keyspaces-v3'))[side] as Store)
    const unaware = db.keyspace('users')
    await assert.rejects(unaware.put('cy', { account: { email: 'ANN@example.org' } }), { code: 'store.not_unique' })
    await unaware.put('cy', { tags: ['y'] })
    const snapshot = await db.snapshot()
    const users = db.keyspace<unknown>('users', {
      schema: z.looseObject({ rank: z.number().default(2) }),
      indexes: {
        byEmail: { fields: ['account.email'], unique: true, ignoreCase: true },
        byTag: { fields: ['tags', 'rank'], multiEntry: true },
      },
    })
    // An index that was built anew could not be read at the earlier snapshot.
    assert.equal((await users.at(snapshot).index('byEmail').get('bob@example.org'))?.key, 'bob')
    const { entries } = await users
      .at(snapshot)
      .index('byTag')
      .page({ prefix: ['y'], gte: [2] })
    assert.deepEqual(
      entries.map(({ key }) => key),
      ['ann', 'cy', 'bob'],
    )
    snapshot.close()
  })

  test(`the partitions of format 3 serve the ${side}, and need no rebuild`, async (t) => {
    const db = await openDatabase((await share(t, 'keyspaces-v3-partitions'))[side] as Store)
    const definition = { key: tuple(), partitioned: true }
    await assert.rejects(db.keyspace('issues', definition).put([7, 2], { slug: 'x' }), { code: 'store.not_unique' })
    const snapshot = await db.snapshot()
    const indexes = { bySlug: { fields: ['slug'], unique: true }, anySlug: { fields: ['slug'], global: true } } as const
    const issues = db.keyspace('issues', { ...definition, indexes }).at(snapshot)
    assert.deepEqual((await issues.index('bySlug').get(['a}', 'x']))?.key, ['a}', true])
    assert.equal(await issues.index('anySlug').count({ prefix: 'x' }), 2)
    snapshot.close()
  })
}

/** `orbit keyspaces`, and get, put, del and scan with `--keyspace`, on a server and on the directory that it leaves. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { schemas } from '@orbitkv/node'
import { bytes, type OrbitDatabase, openDatabase, tuple, u32, u64, utf8 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, parseDocument, preferThisProcess, startServer } from '../support/orbit.ts'

preferThisProcess()

const rich = {
  slug: 'rich',
  at: new Date(5),
  big: 2n ** 70n,
  map: new Map([[1, new Set(['x'])]]),
  bytes: Buffer.from([0, 255]),
  text: '\u001b[2J\u009b\u202e\t\\',
}

function issuesOf(db: OrbitDatabase) {
  const indexes = { bySlug: { fields: ['slug'], unique: true, global: true }, byStatus: { fields: ['status', 'at'] } }
  return db.keyspace('issues', { key: tuple(), partitioned: true, indexes })
}

async function fill(db: OrbitDatabase): Promise<void> {
  const batch = issuesOf(db).batch()
  for (let n = 1; n <= 1200; n++)
    batch.put([n <= 1190 ? 'acme' : `org${n}`, n], {
      slug: `s${n}`,
      status: n % 3 ? 'open' : 'closed',
      at: new Date(-n),
    })
  await batch.commit()
  await issuesOf(db).put(['rich', 1], rich, { ttl: 3_600_000 })
  const posts = db.keyspace<string, number>('posts', {
    key: u32,
    value: utf8,
    indexes: { byLength: { by: (post) => post.length } },
  })
  for (const [key, post] of ['a long post', 'short', 'a post'].entries()) await posts.put(key, post)
  await db.keyspace('visits', { value: u64 }).put('a\tb', 7)
  await db.keyspace('files', { value: bytes }).put('f', Uint8Array.of(255, 10))
}

async function check(folder: string, place: string[]): Promise<void> {
  const argsOf = ([command, keyspace, ...rest]: string[]) => [command, ...place, '--keyspace', keyspace, ...rest]
  const run = async (...args: string[]) => (await orbitOk(argsOf(args), { folder })).stdout
  const refusal = async (...args: string[]) => {
    const { code, stderr } = await orbit(argsOf(args), { folder })
    return `${code} ${stderr}`
  }
  const json = async (name: keyof typeof schemas, ...args: string[]) =>
    parseDocument(await run(...args, '--json'), schemas[name].fields) as ReturnType<typeof JSON.parse>
  const keys = async (...args: string[]) => (await run('scan', ...args, '--keys-only')).split('\n').slice(0, -1)

  const listing = (await orbitOk(['keyspaces', ...place], { folder })).stdout
  assert.match(listing, /^issues +1,201 .*B +partitioned tuple +structured\n {2}index bySlug: slug; unique; global\n/m)
  assert.match(listing, /read-only here: only the application has the function of the index byLength/)
  parseDocument((await orbitOk(['keyspaces', ...place, '--json'], { folder })).stdout, schemas.keyspaces.fields)

  assert.equal((await keys('issues')).length, 1201)
  assert.equal(new Set(await keys('issues', '--index', 'bySlug', '--reverse')).size, 1201)
  assert.deepEqual(await keys('issues', '--prefix', 'acme', '--gt', '1188'), ['["acme",1189]', '["acme",1190]'])
  assert.deepEqual(await keys('issues', '--reverse', '--limit', '2'), ['["rich",1]', '["org1200",1200]'])
  const from = ['--gte', '{"$date": "1969-12-31T23:59:59.994Z"}']
  assert.deepEqual(await keys('issues', '--index', 'byStatus', '--prefix', '["acme", "closed"]', ...from), [
    '["acme",6]',
    '["acme",3]',
  ])
  assert.equal(await run('scan', 'posts', '--index', 'byLength'), '1\tshort\n2\ta post\n0\ta long post\n')
  assert.equal(await run('scan', 'visits'), 'a\\tb\t7\n')
  assert.equal(await run('scan', 'posts', '--hex', '--prefix', '00000001'), '00000001\t73686f7274\n')
  assert.deepEqual((await json('scanRecords', 'scan', 'issues', '--limit', '1')).key, ['acme', 1])

  // What `get` prints is safe on a terminal, and `put` stores the same bytes from it.
  for (const [keyspace, key] of [
    ['issues', '["rich", 1]'],
    ['files', 'f'],
    ['visits', 'a\tb'],
  ]) {
    const [printed, before] = [await run('get', keyspace, key), await json('getRecord', 'get', keyspace, key)]
    assert.match(printed, /^[ -~]+\n$/)
    const stored = (await orbitOk(argsOf(['get', keyspace, key, '--raw']), { folder })).bytes
    await json('putRecord', 'put', keyspace, key, printed.trim(), '--if-revision', `${before.revision}`)
    assert.deepEqual((await orbitOk(argsOf(['get', keyspace, key, '--raw']), { folder })).bytes, stored)
    assert.equal((await json('getRecord', 'get', keyspace, key)).expiresAt, before.expiresAt)
    assert.match(
      await refusal('put', keyspace, key, printed.trim(), '--if-revision', `${before.revision}`),
      /^4 .*store\.conflict/s,
    )
    assert.match(await refusal('del', keyspace, key, '--if-revision', `${before.revision}`), /^4 .*store\.conflict/s)
  }

  for (let n = 1191; n <= 1196; n++)
    assert.match(await refusal('put', 'issues', '["acme", 0]', `{"slug": "s${n}"}`), /^4 .*store\.not_unique/s)
  const { stderr } = await orbitOk(argsOf(['put', 'issues', '["acme", 0]', '-']), {
    folder,
    input: '{\n  "slug": "new"\n}\n',
  })
  assert.match(stderr, /schema has not checked/)
  assert.equal(await run('scan', 'issues', '--index', 'bySlug', '--prefix', 'new'), '["acme",0]\t{"slug":"new"}\n')
  assert.equal((await json('delRecords', 'del', 'issues', '["acme", 0]', '["none", 0]')).deleted, 1)
  assert.deepEqual(await keys('issues', '--index', 'bySlug', '--prefix', 'new'), [])

  assert.match(await refusal('get', 'issues', '["acme", 0]'), /^1 .*\["acme",0\] has no value/)
  assert.match(await refusal('put', 'posts', '1', 'text'), /^4 .*only the application can write posts/)
  assert.match(await refusal('del', 'posts', '1'), /^4 .*only the application can write posts/)
  assert.match(await refusal('put', 'issues', '["acme", 1]', '{slug: 1}'), /^2 .*VALUE does not fit/)
  assert.match(await refusal('get', 'posts', 'one'), /^2 .*KEY does not fit.*an integer/)
  assert.match(await refusal('scan', 'issues', '--index', 'byAge'), /^4 .*it has bySlug, byStatus/)
  assert.match(await refusal('put', 'isues', 'k', '1'), /^4 .*no keyspace isues/)
  assert.match((await orbit(['scan', ...place, '--index', 'bySlug'], { folder })).stderr, /--index does not apply/)
}

test('records on a server with two workers, and in its directory', async (t) => {
  const folder = temporaryFolder(t).path
  const server = await startServer(['--http-port', '0', '--workers', '2'], { folder })
  try {
    const db = await openDatabase(server.listeners.http.url)
    await fill(db).finally(() => db.close())
    await check(folder, ['--url', server.listeners.http.url])
    assert.match((await orbit(['keyspaces', '--url', server.url], { folder })).stderr, /http:\/\/ URL/)
    const { stderr } = await orbit(['put', '--keyspace', 'visits', 'a', '1'], { folder })
    assert.match(stderr, /in use by another process; connect to its server with --url http:\/\//)
  } finally {
    await server.stop()
  }
  await check(folder, [])
})

test("records in an application's directory, while it shares it and after it has ended", async (t) => {
  const folder = temporaryFolder(t).path
  const db = await openDatabase(join(folder, 'data'), { share: true })
  await fill(db)
  await check(folder, []).finally(() => db.close())
  await check(folder, [])
  const reopened = await openDatabase(join(folder, 'data'))
  assert.deepEqual(
    await issuesOf(reopened)
      .get(['rich', 1])
      .finally(() => reopened.close()),
    rich,
  )
})

test('a put keeps the lease of its record, also with a new time to live', async (t) => {
  const folder = temporaryFolder(t).path
  const db = await openDatabase(join(folder, 'data'))
  const lease = await db.leases.grant(600_000)
  for (const key of ['a', 'b']) await db.keyspace('services').put(key, 1, { lease })
  await db.close()
  await orbitOk(['put', '--keyspace', 'services', 'a', '2'], { folder })
  await orbitOk(['put', '--keyspace', 'services', 'b', '2', '--ttl', '1h'], { folder })
  const reopened = await openDatabase(join(folder, 'data'))
  try {
    const services = reopened.keyspace('services')
    assert.ok((await services.getEntry('b'))?.expiresAt)
    await reopened.leases.revoke(lease)
    assert.deepEqual([await services.get('a'), await services.get('b')], [undefined, undefined])
  } finally {
    await reopened.close()
  }
})

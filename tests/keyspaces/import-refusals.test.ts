/** A record that an index refuses is an invalid record like any other: it has a line, and `--on-error skip` skips it. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { runInProcess } from '@orbitkv/node/in-process'
import { openDatabase } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

const indexes = { byMail: { fields: ['mail'], unique: true }, byCity: { fields: ['city'] } } as const
const faults = new Map([
  [700, '{"id":"u700","mail":"stored"}'],
  [701, '{'],
  [1100, '{"id":"u1100","mail":"m3"}'],
  [1101, '{"id":"u1101","city":{"name":"Bonn"}}'],
  [1150, `{"id":"u1150","note":"${'x'.repeat(2 ** 20)}"}`],
])
const lines = Array.from({ length: 1200 }, (_, at) => faults.get(at + 1) ?? `{"id":"u${at + 1}","mail":"m${at + 1}"}`)

async function prepare(t: TestContext, shards: number, isServed: boolean) {
  const folder = temporaryFolder(t).path
  const db = await openDatabase(join(folder, 'one'))
  await db.keyspace<{ mail: string; city?: string }>('users', { indexes }).put('first', { mail: 'stored' })
  await db.close()
  const data = shards > 1 ? 'several' : 'one'
  if (shards > 1)
    await runInProcess(['convert', '--data', 'one', '--shards', `${shards}`, '--into', join(folder, data)], { folder })
  const server = isServed ? await startServer(['--data', join(folder, data), '--http-port', '0']) : undefined
  t.after(() => server?.stop())
  const place = server === undefined ? ['--data', data] : ['--url', server.listeners.http.url]
  writeFileSync(join(folder, 'a.ndjson'), `${lines.join('\n')}\n`)
  return {
    folder,
    run: (line: string) => runInProcess([...line.split(' '), '--keyspace', 'users', ...place], { folder }),
  }
}

for (const [name, shards, isServed] of [
  ['a directory', 1, false],
  ['a directory with several shards', 3, false],
  ['a server', 3, true],
] as const) {
  test(`${name} names the line of a record that an index refuses, and skips it on request`, async (t) => {
    const { folder, run } = await prepare(t, shards, isServed)
    const stopped = await run('import a.ndjson --key id')
    assert.equal(stopped.code, 7)
    assert.match(stopped.stderr, /a\.ndjson:700:1: .*u700.* unique index byMail; .*--on-error skip/)
    const { stdout, stderr } = await run('import a.ndjson --key id --on-error skip --json')
    assert.equal(stderr, '')
    const { resumed_at, stored, replaced, rejected, rejects_file } = JSON.parse(stdout)
    assert.deepEqual([resumed_at, stored, replaced, rejected], [699, lines.length - faults.size, 0, faults.size])
    const rejects = readFileSync(resolve(folder, rejects_file), 'utf8').trimEnd().split('\n')
    assert.deepEqual(
      rejects.map((text) => JSON.parse(text)).map(({ line, record }) => [line, record]),
      [...faults],
    )
    const exported = (await run('export - --format ndjson')).stdout.match(/(?<="key":")u\d+/g)
    assert.deepEqual(exported, lines.flatMap((_, at) => (faults.has(at + 1) ? [] : `u${at + 1}`)).sort())
  })

  test(`${name} keeps the first of the neighbours that share a unique value`, async (t) => {
    const { folder, run } = await prepare(t, shards, isServed)
    const rows = Array.from({ length: 40 }, (_, at) => `u${at},m${Math.floor(at / 4)}\n`)
    writeFileSync(join(folder, 'b.csv'), `id,mail\n${rows.join('')}`)
    assert.equal((await run('import b.csv --key id --on-error skip')).code, 0)
    const kept = (await run('export - --format ndjson')).stdout.match(/(?<="key":")u\d+/g)
    assert.deepEqual(kept, Array.from({ length: 10 }, (_, at) => `u${4 * at}`).sort())
  })
}

test('records that a unique index takes share their commits across the shards of a server', async (t) => {
  const folder = temporaryFolder(t).path
  const shards = await openShards(t, 3)
  const { url } = await serve(t, shards)
  const db = await openDatabase(url)
  t.after(() => db.close())
  const users = db.keyspace<{ mail: string; city?: string }>('users', { indexes })
  await users.put('u7', { mail: 'stored' })
  const rows = Array.from({ length: 500 }, (_, at) => `u${at},m${at}\n`)
  writeFileSync(join(folder, 'c.csv'), `id,mail\n${rows.join('')}u499,last\n`)
  const commits = (): number => shards.stores.reduce((sum, { owner }) => sum + owner.revision, 0)
  const before = commits()
  const line = `import c.csv --key id --keyspace users --replace --json --url ${url}`
  const { stored, replaced } = JSON.parse((await runInProcess(line.split(' '), { folder })).stdout)
  assert.ok(commits() - before < 100, `${commits() - before} commits`)
  assert.deepEqual([stored, replaced, await users.index('byMail').count()], [501, 2, 500])
  assert.equal((await users.get('u499'))?.mail, 'last')
})

test('a record that is too large for a request does not make those before it count as replaced', async (t) => {
  const folder = temporaryFolder(t).path
  const { url } = await serve(t, await openShards(t, 2), { limits: { bodyBytesMax: 2 ** 16 } })
  const db = await openDatabase(url)
  t.after(() => db.close())
  const users = db.keyspace<{ mail: string; city?: string }>('users', { indexes })
  await users.index('byMail').ready()
  const rows = Array.from({ length: 120 }, (_, at) => `u${at},m${at},${at === 110 ? 'x'.repeat(2 ** 16) : 'x'}\n`)
  writeFileSync(join(folder, 'd.csv'), `id,mail,note\n${rows.join('')}`)
  const line = `import d.csv --key id --keyspace users --types city:optional --on-error skip --json --url ${url}`
  const { stdout, stderr } = await runInProcess(line.split(' '), { folder })
  assert.equal(stderr, '')
  const { stored, replaced, rejected } = JSON.parse(stdout)
  assert.deepEqual([stored, replaced, rejected, await users.count()], [119, 0, 1, 119])
})

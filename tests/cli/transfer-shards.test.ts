/** Import and export on a sharded directory, and an export's notes about omitted data. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open, utf8 } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { RawClient } from '../redis/resp.ts'
import { temporaryFolder } from '../support/files.ts'
import { preferThisProcess, orbit as run, startServer } from '../support/orbit.ts'

preferThisProcess()

test('a sharded directory imports files and Redis, and exports in key order', async (context) => {
  const folder = temporaryFolder(context).path
  const orbit = async (line: string) => {
    const { stdout, stderr } = await run(line.split(' '), { folder })
    return stdout + stderr
  }
  for (const name of ['one', 'two']) await (await startServer(['--data', join(folder, name), '--shards', '3'])).stop()
  const keys = Array.from({ length: 3000 }, (_, i) => `key:${String(i).padStart(4, '0')}`)
  const lines = keys.map((key) => `${JSON.stringify({ key, value: `of ${key}` })}\n`)
  writeFileSync(join(folder, 'in.ndjson'), lines.with(2500, 'bad\n').join(''))
  assert.match(await orbit('import in.ndjson --data one'), /cli\.bad_record/)
  writeFileSync(join(folder, 'in.ndjson'), lines.join(''))
  assert.match(await orbit('import in.ndjson --data one'), /3,000 of 3,000.*after record 2,500/s)
  assert.equal(await orbit('scan --keys-only --reverse --limit 3 --data one'), 'key:2999\nkey:2998\nkey:2997\n')
  assert.equal((await orbit('get key:0042 --data one')).trim(), 'of key:0042')

  const server = await startServer(['--data', join(folder, 'one'), '--etcd-port', '0'])
  context.after(() => server.stop())
  const client = await RawClient.connect(server.port)
  for (const key of keys.slice(0, 20)) assert.deepEqual(await client.call('GET', key), { bulk: `of ${key}` })
  await client.call('HSET', 'hash', 'field', 'value')
  await client.call('SELECT', '3')
  await client.call('SET', 'elsewhere', '1')
  client.close()
  assert.match(await orbit('import in.ndjson --data one'), /cli\.folder_in_use/)
  assert.match(await orbit('export beside.ndjson --data one'), /1 key without.*1 key in other Redis databases/s)
  assert.equal(readFileSync(join(folder, 'beside.ndjson'), 'utf8'), lines.join(''))
  assert.match(await orbit(`export served.ndjson --url ${server.url}`), /1 key in database 3.*the etcd data/s)

  await orbit('put key:0000 single --data single')
  const source = await startServer(['--data', join(folder, 'single')])
  context.after(() => source.stop())
  await orbit(`import in.ndjson --url ${source.url}`)
  const writer = await RawClient.connect(source.port)
  await writer.call('SELECT', '5')
  await writer.call('SET', 'elsewhere', '1')
  writer.close()
  assert.match(
    await orbit(`import ${source.url} --data two`),
    /not imported: 1 key in database 5\nverified: 3,000 keys/,
  )
  await orbit('export two.ndjson --data two')
  assert.equal(readFileSync(join(folder, 'two.ndjson'), 'utf8'), lines.join(''))
})

test('an export notes that it omits typed keyspaces and orders', async (context) => {
  const folder = temporaryFolder(context).path
  const store = await open(join(folder, 'store'))
  await store.keyspace('users', { key: utf8, value: utf8 }).put('ada', 'x')
  await store.close()
  writeFileSync(join(folder, 'feed.csv'), 'id,timestamp,price,volume,action,direction\n1,1000,2,3,created,bid\n')
  await run(['orders', 'replay', 'feed.csv', '--data', 'store'], { folder })
  const { stdout } = await run(['export', 'out.csv', '--json', '--data', 'store'], { folder })
  assert.match(JSON.parse(stdout).notes.join(), /not exported: the orders data.*not exported: the keyspace users/)
})

test('an import maintains an index of fields, and needs a server for a unique one on several shards', async (context) => {
  const folder = temporaryFolder(context).path
  const serve = () => startServer(['--data', join(folder, 'data'), '--shards', '3', '--http-port', '0'])
  const importing = (target: string) => run(`import in.csv --key id --keyspace users ${target}`.split(' '), { folder })
  const indexOn = async (url: string) => {
    const client = await connect(url)
    context.after(() => client.close())
    return client.keyspace('users', { indexes: { byEmail: { fields: ['email'], unique: true } } }).index('byEmail')
  }
  const first = await serve()
  await (await indexOn(first.listeners.http.url)).ready()
  await first.stop()
  writeFileSync(join(folder, 'in.csv'), 'id,email\nann,a@example.org\nbob,b@example.org\n')
  assert.match((await importing('--data data')).stderr, /cli\.unique_across_shards/)
  const second = await serve()
  context.after(() => second.stop())
  await importing(`--url ${second.listeners.http.url}`)
  assert.equal((await (await indexOn(second.listeners.http.url)).get('b@example.org'))?.key, 'bob')
})

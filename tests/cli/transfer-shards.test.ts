/** Import and export on a sharded directory, and an export's notes about omitted data. */

import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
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
  assert.match(await orbit('export beside.ndjson --data one'), /the keys in database 3.*--plain.*cli\.left_out/)
  assert.match(await orbit('export beside.ndjson --data one --prefix h'), /Redis collections.*cli\.left_out/)
  assert.equal(existsSync(join(folder, 'beside.ndjson')), false)
  assert.match(await orbit('export beside.ndjson --data one --on-error skip'), /1 key without.*in database 3/s)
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
    /1 key in database 5; end the URL with \/0.*cli\.left_out/,
  )
  assert.match(await orbit(`import ${source.url}/0 --data two`), /^verified: 3,000 keys/m)
  await orbit('export two.ndjson --data two')
  assert.equal(readFileSync(join(folder, 'two.ndjson'), 'utf8'), lines.join(''))
})

test('an export leaves out orders only if a flag accepts that', async (context) => {
  const folder = temporaryFolder(context).path
  const store = await open(join(folder, 'store'))
  await store.keyspace('users', { key: utf8, value: utf8 }).put('ada', 'x')
  await store.close()
  writeFileSync(join(folder, 'feed.csv'), 'id,timestamp,price,volume,action,direction\n1,1000,2,3,created,bid\n')
  await run(['orders', 'replay', 'feed.csv', '--data', 'store'], { folder })
  const args = ['export', 'out.csv', '--json', '--data', 'store']
  assert.equal((await run(args, { folder })).code, 7)
  const { records, notes } = JSON.parse((await run([...args, '--on-error', 'skip'], { folder })).stdout)
  assert.deepEqual([records, notes], [1, ['not exported: the orders data']])
})

test('an import keeps an index of fields unique across the shards of a directory', async (context) => {
  const folder = temporaryFolder(context).path
  const serve = () => startServer(['--data', join(folder, 'data'), '--shards', '3', '--http-port', '0'])
  const importing = (target: string) =>
    run(`import in.csv --key id --keyspace users --restart ${target}`.split(' '), { folder })
  const indexOn = async (url: string) => {
    const client = await connect(url)
    context.after(() => client.close())
    return client.keyspace('users', { indexes: { byEmail: { fields: ['email'], unique: true } } }).index('byEmail')
  }
  const first = await serve()
  await (await indexOn(first.listeners.http.url)).ready()
  await first.stop()
  writeFileSync(join(folder, 'in.csv'), 'id,email\nann,a@example.org\nbob,b@example.org\n')
  assert.equal((await importing('--data data')).code, 0)
  for (const id of ['cy', 'di', 'ed', 'flo']) {
    writeFileSync(join(folder, 'in.csv'), `id,email\n${id},a@example.org\n`)
    assert.match((await importing('--data data')).stderr, /in\.csv:2:1: .* conflicts with "ann"/)
    writeFileSync(join(folder, 'in.csv'), `id,email\n${id},${id}@example.org\ngus,${id}@example.org\n`)
    assert.match((await importing('--data data')).stderr, /in\.csv:3:1: "gus" in users conflicts/)
  }
  const second = await serve()
  context.after(() => second.stop())
  assert.match((await importing(`--url ${second.listeners.http.url}`)).stderr, /in\.csv:3:1: "gus" in users conflicts/)
  assert.equal((await (await indexOn(second.listeners.http.url)).get('b@example.org'))?.key, 'bob')
})

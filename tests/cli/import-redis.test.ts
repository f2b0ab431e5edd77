/**
 * Imports from a real Redis: every type and expiry is copied exactly, even if the source is written until cut-over.
 * import-redis.fault.test.ts covers failures.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { differences, schemas } from '@orbitkv/node'
import { jsonInProcess, runInProcess, startInProcess } from '@orbitkv/node/in-process'
import { RawClient } from '../redis/resp.ts'
import { temporaryFolder } from '../support/files.ts'
import { assertEqual, fill, seed, startWriter, textOf, textsOf } from './redis-contents.ts'
import { type Summary, skip, startSource, startTarget, withFolder } from './redis-servers.ts'

const importJson = (args: readonly string[], folder: string) =>
  jsonInProcess<Summary>(['import', ...args], schemas.import.fields, { folder })

test(`every type and expiry is imported, into a directory and into a server, seed ${seed}`, {
  skip,
}, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await fill(source.client)
  const summary = await importJson([source.url, '--data', 'store', '--durability', 'none'], folder)
  assert.equal(summary.mended, 0)
  assert.equal(summary.rejected, 0)
  assert.equal(summary.stored, summary.verified)
  await withFolder(join(folder, 'store'), async (client) => {
    assert.equal(await assertEqual(client, source.client), summary.verified)
  })

  // Import into a target that has an earlier copy, which has since diverged.
  const target = await startTarget(context)
  const args = [source.url, '--url', target.url]
  await importJson(args, folder)
  const refused = await runInProcess(['import', ...args], { folder })
  assert.equal(refused.code, 7)
  assert.match(refused.stderr, /already has 7\d\d keys.*--replace \(cli\.target_not_empty\)/)
  await target.client.pipeline([
    ['SET', 'only here', 'x'],
    ['SADD', 'text', 'another type'],
    ['DEL', 'text', 'key:7'],
    ['LPUSH', 'large list', 'more'],
    ['LTRIM', 'queue', 0, 1],
    ['RPUSH', 'user:1x', 'a'],
    ['HSET', 'large hash', 'more', 'x'],
    ['HDEL', 'large hash', 'field 7'],
    ['ZADD', 'scores', 5, 'least', 1, 'more'],
    ['SREM', 'integers', 7],
    ['SADD', 'large set', 'more'],
    ['PERSIST', 'later'],
    ['PEXPIRE', 'number', 5000],
    ['SET', 'log', 'x'],
  ])
  const { stdout } = await runInProcess(['import', ...args, '--replace'], { folder })
  assert.match(stdout, /verified: [\d,]+ keys compared, redis:.* and redis:.* are equal/)
  assert.equal(await assertEqual(target.client, source.client), summary.verified)
})

test('streams that differ are repaired in place, or recreated if their ids conflict', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await fill(source.client)
  const target = await startTarget(context)
  const args = [source.url, '--url', target.url, '--replace']
  await importJson(args, folder)
  const idles = async (client: RawClient) => {
    const reply = await client.call('XPENDING', 'stream', 'readers', '-', '+', 10)
    assert.ok('array' in reply)
    return reply.array.map((pending) => Number(textsOf(pending)[2]))
  }
  const own = await idles(target.client)
  for (const [index, idleMs] of (await idles(source.client)).entries())
    assert.ok(Math.abs(idleMs - own[index]) < 60_000, 'long idle times are preserved')
  await source.client.pipeline([
    ['XTRIM', 'trimmed', 'MAXLEN', 1],
    ['XADD', 'stream', '30-0', 'new', 'entry'],
    ['XACK', 'stream', 'readers', '1-1'],
    ['XDEL', 'large stream', '1500-0', '1999-0'],
    ['DEL', 'read empty'],
    ['XADD', 'read empty', '1-1', 'before', 'the last id'],
  ])
  await target.client.pipeline([
    ['XGROUP', 'DESTROY', 'stream', 'idle \xff'],
    ['XGROUP', 'CREATE', 'stream', 'more', '0'],
    ['XGROUP', 'CREATECONSUMER', 'stream', 'readers', 'more'],
    ['XGROUP', 'SETID', 'stream', 'readers', '1-1'],
    ['XCLAIM', 'stream', 'readers', 'more', 0, '1-2', '7-0'],
    ['XADD', 'large stream', '*', 'only', 'here'],
    ['XADD', 'empty stream', '*', 'only', 'here'],
    ['XDEL', 'large stream', '17-0'],
  ])
  const summary = await importJson(args, folder)
  assert.equal(summary.mended, 0)
  await assertEqual(target.client, source.client)
  const again = await importJson(args, folder)
  assert.equal(again.mended, 0)
  await assertEqual(target.client, source.client)
})

test('pending entries of deleted stream entries are skipped, and do not count as a difference', {
  skip,
}, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.pipeline([
    ['XADD', 's', '1-0', 'a', 1],
    ['XADD', 's', '2-0', 'a', 2],
    ['XGROUP', 'CREATE', 's', 'g', 0],
    ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>'],
    ['XDEL', 's', '1-0'],
  ])
  const target = await startTarget(context)
  const args = ['import', source.url, '--url', target.url]
  assert.match((await runInProcess(args, { folder })).stderr, /1 deleted stream message.*cli\.left_out/)
  assert.match((await runInProcess([...args, '--on-error', 'skip'], { folder })).stdout, /^1 key compared;/m)
  const pending = await target.client.call('XPENDING', 's', 'g', '-', '+', 10)
  assert.ok('array' in pending)
  assert.deepEqual(
    pending.array.map((one) => textsOf(one)[0]),
    ['2-0'],
  )
})

test('a list that is recreated in the target keeps its expiry', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  const target = await startTarget(context)
  await source.client.pipeline([
    ['RPUSH', 'list', 'a', 'b'],
    ['PEXPIREAT', 'list', 4_000_000_000_000],
  ])
  await importJson([source.url, '--url', target.url], folder)
  await source.client.call('LPUSH', 'list', 'first')
  const run = startInProcess(['import', source.url, '--url', target.url, '--replace', '--follow'], { folder })
  await run.says(/following/)
  assert.equal(textOf(await target.client.call('PEXPIRETIME', 'list')), '4000000000000', 'before any comparison')
  run.interrupt()
  assert.equal((await run.finished).code, 0)
})

test(`writes made before the cut-over are imported, seed ${seed}`, { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await fill(source.client)
  await source.client.call('CONFIG', 'SET', 'notify-keyspace-events', 'Ex')
  const target = await startTarget(context)
  const writing = await RawClient.connect(source.port)
  context.after(() => writing.close())
  const writer = startWriter(writing)
  const run = startInProcess(['import', `${source.url}/0`, '--url', target.url, '--follow'], { folder })
  await run.says(/following redis:\S+: stop its writers, then press Ctrl-C/)
  // Changes that send no notification to the import, or that the server makes by itself.
  await source.client.call('SELECT', 1)
  await source.client.call('SET', 'of another database', 'x')
  await source.client.call('SELECT', 0)
  await source.client.call('SET', 'short', 'x', 'PX', 1)
  assert.ok((await writer.stop()) > 0)
  run.interrupt()
  const { code, stdout, stderr } = await run.finished
  assert.equal(code, 0, stderr)
  const printed = /([\d,]+) changes? followed by events\nverified: ([\d,]+) keys compared/.exec(stdout)
  assert.ok(printed !== null, stdout)
  const verified = Number(printed[2]?.replaceAll(',', ''))
  assert.equal(await assertEqual(target.client, source.client), verified)
  assert.deepEqual(textsOf(await source.client.call('CONFIG', 'GET', 'notify-keyspace-events')), [
    'notify-keyspace-events',
    'xE',
  ])
  const left = textsOf(await target.client.call('KEYS', '\0orbit\0*'))
  assert.deepEqual(left, [], 'the progress record is deleted when the import completes')
})

test('FLUSHALL sends no notification, and is caught by the final comparison', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.pipeline([
    ['SET', 'a', 1],
    ['RPUSH', 'b', 1],
  ])
  const target = await startTarget(context)
  const run = startInProcess(['import', source.url, '--url', target.url, '--follow'], { folder })
  await run.says(/following/)
  await source.client.call('INCR', 'c')
  // Wait until the import follows the change.
  while (!('bulk' in (await target.client.call('GET', 'c'))));
  await source.client.call('FLUSHALL')
  await source.client.call('SET', 'new', 'x')
  run.interrupt()
  const { code, stdout, stderr } = await run.finished
  assert.equal(code, 0, stderr)
  assert.match(stdout, /followed by events\nverified: 1 key compared/)
  assert.equal(await assertEqual(target.client, source.client), 1)
})

test('a source that forbids CONFIG SET is followed by comparison', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.pipeline([
    ['ACL', 'SETUSER', 'mover', 'on', '>secret', '~*', '&*', '+@all', '-config'],
    ['SET', 'a', 1],
  ])
  const target = await startTarget(context)
  const url = source.url.replace('//', '//mover:secret@')
  const run = startInProcess(['import', url, '--url', target.url, '--follow'], { folder })
  await run.says(/following redis:\/\/127\S+ by comparing, since it sends no notifications: /)
  await source.client.call('SET', 'b', 2)
  run.interrupt()
  const { code, stdout, stderr } = await run.finished
  assert.equal(code, 0, stderr)
  assert.match(stdout, /followed by comparisons\nverified: 2 keys compared/)
  assert.doesNotMatch(stdout + stderr, /secret/)
  await assertEqual(target.client, source.client)
})

test('a source that forbids MGET is read key by key', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.pipeline([
    ['ACL', 'SETUSER', 'mover', 'on', '>secret', '~*', '&*', '+@all', '-mget'],
    ['SET', 'a', 1],
  ])
  const url = source.url.replace('//', '//mover:secret@')
  const { code, stdout, stderr } = await runInProcess(['import', url, '--data', 'store'], { folder })
  assert.equal(code, 0, stderr)
  assert.match(stdout, /verified: 1 key compared/)
})

test('the password is accepted from the URL or the variable, and a wrong or missing one is reported', {
  skip,
}, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.pipeline([
    ['SET', 'a', 1],
    ['CONFIG', 'SET', 'requirepass', 'open sesame'],
  ])
  const importInto = (url: string, data: string, env = {}) =>
    runInProcess(['import', url, '--data', data], { folder, env })
  assert.equal((await importInto(source.url.replace('//', '//:open%20sesame@'), 'one')).code, 0)
  const { stdout } = await importInto(source.url, 'two', { ORBIT_SOURCE_PASSWORD: 'open sesame' })
  assert.match(stdout, /verified: 1 key compared/)
  for (const url of [source.url, source.url.replace('//', '//:wrong@')]) {
    const { code, stderr } = await importInto(url, 'three')
    assert.equal(code, 7)
    assert.match(stderr, /rejected the credentials \((NOAUTH|WRONGPASS).*\(cli\.source_password\)/)
    assert.doesNotMatch(stderr, /wrong@/)
  }
})

test('a directory can be the target even if its configuration requires a password', {
  skip,
}, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.call('SET', 'a', 1)
  const env = {
    ORBIT_REDIS_REQUIREPASS: 'not asked for here',
  }
  const { code, stdout, stderr } = await runInProcess(['import', source.url, '--data', 'store'], { folder, env })
  assert.equal(code, 0, stderr)
  assert.match(stdout, /verified: 1 key compared/)
})

test("values over the store's limits are reported, and skipped only with --on-error skip", {
  skip,
}, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  const large = 'x'.repeat(2_000_000)
  await source.client.pipeline([
    ['SET', 'a', 1],
    ['SET', 'big', large],
    ['RPUSH', 'big list', 'a', large],
    ['HSET', 'long field', 'f'.repeat(9000), 'x'],
    ['XADD', 'big stream', '*', 'a', 1],
    ['XADD', 'big stream', '*', 'a', large],
    ['SET', 'k'.repeat(9000), 1],
    ['SET', '\0orbit\0mine', 1],
  ])
  const stopped = await runInProcess(['import', source.url, '--data', 'one'], { folder })
  assert.equal(stopped.code, 7)
  assert.match(stopped.stderr, /, key .*: .*--on-error skip \(cli\.bad_entry\)/)
  const args = [source.url, '--data', 'two', '--on-error', 'skip', '--rejects', 'rejects.ndjson']
  const summary = await importJson(args, folder)
  assert.deepEqual([summary.verified, summary.mended, summary.rejected], [2, 0, 5])
  const rejects = readFileSync(join(folder, 'rejects.ndjson'), 'utf8').trimEnd().split('\n')
  const documents = rejects.map((line) => JSON.parse(line) as { key: string; problem: string })
  for (const document of documents) assert.deepEqual(differences(document, schemas.rejectedKey.fields), [])
  const problemOf = (key: string) => documents.find((document) => document.key === key)?.problem ?? ''
  assert.equal(documents.length, 5)
  assert.match(problemOf('big'), /^the value has 2000000 bytes, the limit is 1048576/)
  assert.match(problemOf('big list'), /^an element has 2000000 bytes/)
  assert.equal(problemOf('long field'), '', 'a hash field may be longer than a key')
  assert.match(problemOf('big stream'), /^an entry has 2000001 bytes/)
  assert.match(problemOf('k'.repeat(9000)), /^the key has 9000 bytes/)
  assert.match(problemOf('\0orbit\0mine'), /^the key has the reserved prefix/)
})

test('one of several databases, an empty database and a Redis target are supported', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.pipeline([
    ['SELECT', 3],
    ['SET', 'of three', 1],
    ['RPUSH', 'list', 1],
    ['SELECT', 0],
  ])
  const empty = await importJson([`${source.url}/2`, '--data', 'none'], folder)
  assert.deepEqual([empty.finished, empty.records, empty.verified], [true, 0, 0])
  const summary = await importJson([`${source.url}/3`, '--url', source.url], folder)
  assert.equal(summary.verified, 2)
  assert.deepEqual(textsOf(await source.client.call('KEYS', '*')).sort(), ['list', 'of three'])
})

test('invalid addresses and unusable servers are rejected with coded errors', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const silent = net.createServer((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'))
  await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve))
  context.after(() => silent.close())
  const { port } = silent.address() as net.AddressInfo
  for (const [args, code, message] of [
    [['redis://'], 2, /\(cli\.source_address\)/],
    [['redis://host/notes'], 2, /\/notes is not a database number/],
    [['redis://127.0.0.1:1'], 6, /cannot connect to redis:\/\/127\.0\.0\.1:1/],
    [[`redis://127.0.0.1:${port}`], 6, /does not speak the Redis protocol/],
    [['redis://127.0.0.1:1', '--key', 'id'], 2, /--key does not apply to the format redis/],
    [['a.csv', '--follow'], 2, /--follow does not apply to the format csv/],
  ] as const) {
    const finished = await runInProcess(['import', ...args, '--data', 'store'], { folder })
    assert.equal(finished.code, code, finished.stderr)
    assert.match(finished.stderr, message)
  }
})

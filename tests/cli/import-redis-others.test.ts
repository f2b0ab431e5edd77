/** However an import from Redis ends, it leaves its source as it was, and what others have written to its target. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { runInProcess, startInProcess } from '@orbitkv/node/in-process'
import { realClock } from '@orbitkv/runtime'
import { Ledger, progressKey, RedisConnection } from '@orbitkv/transfer'
import { RespClient } from '@orbitkv/transfer/targets'
import type { RawClient } from '../redis/resp.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { Run } from '../support/orbit.ts'
import { assertEqual, type Command, textOf, textsOf } from './redis-contents.ts'
import { skip, startProxy, startSource, startTarget } from './redis-servers.ts'

const largeHash: Command = ['HSET', 'large', ...Array.from({ length: 2000 }, (_, i) => [`field${i}`, i]).flat()]

async function prepare(t: TestContext) {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  const target = await startTarget(t)
  const proxy = await startProxy(t, source.port)
  await source.client.pipeline([
    ['MSET', 'balance', 10, 'token', 'x', 'session', 'x'],
    ['RPUSH', 'list', 'a'],
    largeHash,
  ])
  /** Each comparison then finds a difference. */
  const keepWriting = (): void => {
    proxy.before = async (commands) => {
      if (commands.includes('\r\nSCAN\r\n'))
        await source.client.pipeline([
          ['INCR', 'visits'],
          ['RPUSH', 'log', 'x'],
        ])
    }
  }
  return { folder, source, target, proxy, keepWriting, args: ['import', proxy.url, '--url', target.url] }
}

const settingOf = async (client: RawClient) => textsOf(await client.call('CONFIG', 'GET', 'notify-keyspace-events'))[1]

test('an import of a busy source is not repeated over new data', { skip }, async (t) => {
  const { folder, target, args, keepWriting } = await prepare(t)
  keepWriting()
  assert.match((await runInProcess(args, { folder })).stderr, /cli\.source_still_written/)
  await target.client.call('MSET', 'balance', 25, 'order', 'paid')
  assert.match((await runInProcess(args, { folder })).stderr, /left 2 keys .*cli\.target_written/)
  assert.deepEqual(textsOf(await target.client.call('MGET', 'balance', 'order')), ['25', 'paid'])
})

for (const when of ['while it follows', 'before it is resumed']) {
  test(`what others write to the target ${when} stays, until --replace is given`, { skip }, async (t) => {
    const { folder, source, target, proxy, args, keepWriting } = await prepare(t)
    const run = startInProcess([...args, '--follow'], { folder })
    await run.says(/following/)
    if (when === 'before it is resumed') {
      keepWriting()
      run.interrupt()
      assert.match((await run.finished).stderr, /cli\.source_still_written/)
      proxy.before = async () => {}
    }
    await target.client.pipeline([
      ['MSET', 'order', 'paid', 'balance', 25],
      ['DEL', 'token'],
      ['EXPIRE', 'session', 1000],
      ['RPUSH', 'list', 'b'],
      ['HSET', 'large', 'field7', 'changed'],
    ])
    await source.client.pipeline([
      ['SET', 'balance', 11],
      ['SET', 'visits', 100],
      ['RPUSH', 'log', 'last'],
    ])
    run.interrupt()
    const { code, stderr } = await (when === 'while it follows' ? run.finished : runInProcess(args, { folder }))
    assert.equal(code, 7)
    assert.match(stderr, /--replace \(cli\.target_written\)/)
    const replies = await target.client.pipeline([
      ['GET', 'order'],
      ['GET', 'balance'],
      ['EXISTS', 'token'],
      ['PERSIST', 'session'],
      ['LLEN', 'list'],
      ['HGET', 'large', 'field7'],
      ['GET', 'visits'],
      ['LINDEX', 'log', -1],
    ])
    assert.deepEqual(replies.map(textOf), ['paid', '25', '0', '1', '2', 'changed', '100', 'last'])
    assert.equal((await runInProcess([...args, '--replace'], { folder })).code, 0)
    await assertEqual(target.client, source.client)
  })
}

const changes: Command[] = [
  ['SET', 'balance', 11],
  ['DEL', 'token'],
  ['RPUSH', 'list', 'b'],
]

test('a killed import continues although its source has changed, and leaves the writes of others', {
  skip,
}, async (t) => {
  const { folder, source, target, args } = await prepare(t)
  await source.client.call('SET', 'login', 'x', 'EX', 1000)
  const run = new Run([...args, '--follow'], { folder })
  await run.says(/following/, 'stderr')
  run.child.kill('SIGKILL')
  await run.finished
  await source.client.pipeline(changes)
  await target.client.call('DEL', 'login')
  assert.match((await runInProcess(args, { folder })).stderr, /the key login, .*cli\.target_written/)
  await source.client.call('DEL', 'login')
  assert.equal((await runInProcess(args, { folder })).code, 0)
  await assertEqual(target.client, source.client)
})

test('an import without a ledger, as release 0.7.0 leaves it, is run again after a failed cut-over', {
  skip,
}, async (t) => {
  const { folder, source, target, proxy, args, keepWriting } = await prepare(t)
  const cutOver = async (isBusy: boolean) => {
    const run = startInProcess([...args, '--follow'], { folder })
    await run.says(/following/)
    if (isBusy) keepWriting()
    run.interrupt()
    return run.finished
  }
  assert.match((await cutOver(true)).stderr, /cli\.source_still_written/)
  proxy.before = async () => {}
  const ledgerKey = `${Buffer.from(progressKey(proxy.url)).toString('latin1')}\0ledger`
  assert.equal(textOf(await target.client.call('DEL', ledgerKey)), '1')
  await source.client.pipeline(changes)
  assert.equal((await cutOver(false)).code, 0)
  await assertEqual(target.client, source.client)
})

test('the ledger fits a small limit on values, and none of it stays in the target', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  await source.client.call('MSET', ...Array.from({ length: 30_000 }, (_, i) => [`key${i}`, i]).flat())
  const env = { ORBIT_STORE_VALUE_BYTES_MAX: '512' }
  const { code, stdout, stderr } = await runInProcess(['import', source.url, '--data', 'data'], { folder, env })
  assert.equal(code, 0, stderr)
  assert.match(stdout, /verified: 30,000 keys/)
  const into = join(folder, 'divided')
  const divided = await runInProcess(['convert', '--data', 'data', '--shards', '2', '--into', into], { folder })
  assert.equal(divided.code, 0, divided.stderr)
})

test('a ledger keeps its states and its intentions while its list is rewritten', async (t) => {
  const { url } = await startTarget(t)
  const connection = new RedisConnection(await RespClient.connect(url, realClock))
  t.after(() => connection.close())
  const [listKey, written, intended] = ['ledger', 'written', 'intended'].map((name) => Buffer.from(name))
  const ledger = await Ledger.load(connection, listKey)
  ledger.intend(intended, 6)
  for (let count = 0; count <= 70_000; count++) ledger.set(written, 4 * count + 2)
  await ledger.compact()
  assert.equal(await connection.number('LLEN', listKey), 1)
  const loaded = await Ledger.load(connection, listKey)
  const owned = [
    loaded.owns(written, 2),
    loaded.owns(written, 280_002),
    loaded.owns(intended, 10),
    loaded.owns(intended, 6),
  ]
  assert.deepEqual(owned, [false, true, false, true])
})

test('a ledger has the entries of its golden file, and knows when a key may have expired', async (t) => {
  const { url } = await startTarget(t)
  const connection = new RedisConnection(await RespClient.connect(url, realClock))
  t.after(() => connection.close())
  const [listKey, session, order] = ['ledger', 'session', 'order'].map((name) => Buffer.from(name))
  const ledger = await Ledger.load(connection, listKey)
  ledger.set(session, 7, 100 * 60_000)
  ledger.intend(order, 10)
  await ledger.save()
  const saved = (await connection.bytes('LINDEX', listKey, '0')) as Buffer
  const golden = readFileSync(join(root, 'fixtures/redis-import-v1/ledger.bin'))
  const entriesOf = (bytes: Buffer): unknown => bytes.toString('hex').match(/.{24}/g)?.sort()
  assert.deepEqual(entriesOf(Buffer.from(saved)), entriesOf(golden))
  await connection.call('LSET', listKey, '0', golden)
  const loaded = await Ledger.load(connection, listKey)
  const owned = [loaded.owns(session, 0, 98 * 60_000), loaded.owns(session, 0, 100 * 60_000), loaded.owns(order, 10)]
  assert.deepEqual(owned, [false, true, true])
})

test("the source's setting is restored after a refused subscription, and after a lost connection", {
  skip,
}, async (t) => {
  const { folder, source, target, proxy, args } = await prepare(t)
  await source.client.call('ACL', 'SETUSER', 'mover', 'on', '>secret', '~*', '+@all', '-psubscribe')
  const url = source.url.replace('//', '//mover:secret@')
  assert.notEqual((await runInProcess(['import', url, '--url', target.url, '--follow'], { folder })).code, 0)
  assert.equal(await settingOf(source.client), '')
  const run = startInProcess([...args, '--follow'], { folder })
  await run.says(/following/)
  proxy.cut()
  run.interrupt()
  await run.finished
  assert.equal(await settingOf(source.client), '')
})

test('two signals restore the setting too, and after a kill the next run does', { skip }, async (t) => {
  const { folder, source, proxy, args } = await prepare(t)
  for (const signals of [['SIGINT', 'SIGTERM'], ['SIGKILL']] as const) {
    const run = new Run([...args, '--follow'], { folder })
    await run.says(/following/, 'stderr')
    for (const signal of signals) run.child.kill(signal)
    await run.finished
    assert.equal(await settingOf(source.client), signals[0] === 'SIGKILL' ? 'AK' : '')
  }
  proxy.cut()
  assert.equal((await runInProcess(args, { folder })).code, 0)
  assert.equal(await settingOf(source.client), '')
})

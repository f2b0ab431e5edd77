/** `orbit serve --http-port` as a process: HTTP and Redis share keys, users and certificates. */

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { on } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { type Client, type ConnectOptions, connect } from '@orbitkv/client'
import { collect, textOf } from '@orbitkv/http/suite'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { asDatabase, open, u64, utf8 } from 'orbitkv'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { root } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-http-'))
after(() => rmSync(folder, { recursive: true }))

async function start(t: TestContext, data: string, flags: string[], env: NodeJS.ProcessEnv = {}) {
  const server = await startServer(['--data', join(folder, data), ...flags], { env })
  t.after(() => server.stop('SIGKILL'))
  return { ...server.listeners, stop: server.stop }
}

async function clientOf(t: TestContext, url: string, options?: ConnectOptions): Promise<Client> {
  const client = await connect(url, { timeout: 60_000, attemptTimeout: 30_000, ...options })
  t.after(() => client.close())
  return client
}

async function run(program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd: root })).stdout.trim()
}

function examplesOf(page: string, language: string, url: string): string {
  const blocks = readFileSync(join(root, page), 'utf8').split(`\`\`\`${language}\n`).slice(1)
  return blocks
    .map((block) => block.split('```')[0])
    .join('\n')
    .replaceAll('http://127.0.0.1:8080', url)
}

test('with two workers', async (t) => {
  const server = await start(t, 'workers', ['--http-port=0', '--workers=2'])
  const { url } = server.http
  const db = await clientOf(t, url)
  const redis = new Redis(server.redis.port, '127.0.0.1')
  t.after(() => redis.disconnect())
  const absent = ['curl', 'redis-cli'].find((program) => spawnSync(program, ['--version']).error !== undefined)
  const skip = absent !== undefined && `${absent} is not installed`

  await t.test('redis-cli reads what curl wrote, on both shards', { skip }, async () => {
    for (const key of ['a', 'b']) {
      await run('curl', '-fsX', 'PUT', '-d', `hello ${key}`, `${url}/v1/kv/${key}?ttl=1h`)
      assert.equal(await run('redis-cli', '-p', String(server.redis.port), 'get', key), `hello ${key}`)
      assert.ok((await redis.ttl(key)) > 3000)
    }
  })

  await t.test('the examples of the manual run', { skip }, async () => {
    const printed = await run('sh', '-ec', examplesOf('docs/http.md', 'sh', url))
    assert.match(printed, /hello/)
    assert.doesNotMatch(printed, /"error"/)
    const entryPoint = pathToFileURL(join(root, 'apps/orbitkv/src/client.ts')).href
    const script = examplesOf('docs/client.md', 'js', url).replace('orbitkv/client', entryPoint)
    const [, expected] = /^It prints:\n\n```\n([^`]*)\n```$/m.exec(readFileSync(join(root, 'docs/client.md'), 'utf8'))!
    assert.equal(await run(process.execPath, ...sourceFlags, '--input-type=module', '-e', script), expected)
  })

  await t.test('a Redis collection is listed and watched, but not read or replaced', async () => {
    const watch = db.watch({ key: 'h' })
    await watch.ready
    await redis.hset('h', 'field', 'value')
    for (const call of [() => db.get('h'), () => db.put('h', 'x'), () => db.delete('h')]) {
      await assert.rejects(call, { code: 'kv.wrong_type', status: 409 })
    }
    for (const seen of [await collect(db.range({ prefix: 'h' })), await collect(watch, 1)]) {
      assert.partialDeepStrictEqual(seen, [{ collection: 'hash' }])
      assert.equal(seen[0]?.value?.length, 0)
    }
    assert.equal(await redis.hget('h', 'field'), 'value')
  })

  await t.test('an HTTP write aborts a Redis transaction that watches its key', async () => {
    for (const key of ['a', 'b']) {
      await redis.watch(key)
      await db.put(key, 'http')
      assert.equal(await redis.multi().set(key, 'redis').exec(), null)
    }
  })

  await t.test('HTTP writes send keyspace notifications', async (t) => {
    const subscriber = redis.duplicate()
    t.after(() => subscriber.disconnect())
    await redis.config('SET', 'notify-keyspace-events', 'KA')
    for (const key of ['{a}n', '{b}n']) {
      await subscriber.subscribe(`__keyspace@0__:${key}`)
      const messages = collect(on(subscriber, 'message'), 3)
      await db.put(key, '', { ttl: 600_000 })
      await db.delete(key)
      assert.deepEqual(
        (await messages).map(([, name]) => name),
        ['set', 'expire', 'del'],
      )
    }
  })

  await t.test('a user made over Redis works over HTTP', async () => {
    await redis.acl('SETUSER', 'reader', 'on', '>pw', '~*', '+@read')
    const reader = await clientOf(t, url, { username: 'reader', password: 'pw' })
    assert.equal(textOf(await reader.get('a')), 'http')
    await assert.rejects(reader.put('a', ''), { code: 'http.forbidden' })
  })

  await t.test('statistics cover both workers', async () => {
    const { shards, metrics } = JSON.parse(await (await fetch(`${url}/v1/stats?metrics=orbit_http_requests`)).text())
    assert.equal(shards[0].keys + shards[1].keys, await redis.dbsize())
    assert.deepEqual(
      metrics.map(({ name }: { name: string }) => name),
      ['orbit_http_requests_total'],
    )
  })

  redis.disconnect()
  await db.watch().ready
  assert.equal((await server.stop()).code, 0)
})

test('a directory that an embedded program wrote serves its typed keyspaces', async (t) => {
  const codecs = { key: utf8, value: u64 }
  const indexed = { ...codecs, indexes: { byValue: { by: (value: number) => value } } }
  const embedded = await open(join(folder, 'typed'))
  await Promise.all([embedded.keyspace('plain', codecs).put('a', 1), embedded.keyspace('indexed', indexed).put('a', 2)])
  await embedded.close()
  const { http, stop } = await start(t, 'typed', ['--http-port=0'])
  const db = await clientOf(t, http.url)
  assert.deepEqual(
    [await db.keyspace('plain', codecs).increment('a'), await db.keyspace('indexed', codecs).get('a')],
    [2, 2],
  )
  await assert.rejects(db.keyspace('indexed', codecs).delete('a'), { code: 'kv.keyspace_indexed' })
  assert.equal((await asDatabase(db).keyspace('indexed', indexed).index('byValue').get(2))?.key, 'a')
  await db.keyspace('new', codecs).put('a', 3)
  await stop()
  const reopened = await open(join(folder, 'typed'))
  t.after(() => reopened.close())
  assert.deepEqual(
    ['plain', 'new'].map((name) => reopened.keyspace(name, codecs).get('a')),
    [2, 3],
  )
})

test('over mutual TLS, a client and its watch outlive kill -9', { skip: missingOpenssl() }, async (t) => {
  const authority = makeAuthority(folder, 'test')
  const issued = authority.issue('localhost')
  const env = {
    ORBIT_HTTP_TLS: 'true',
    ORBIT_REDIS_TLS_CERT_FILE: issued.certificateFile,
    ORBIT_REDIS_TLS_KEY_FILE: issued.keyFile,
    ORBIT_REDIS_TLS_CA_CERT_FILE: authority.certificateFile,
  }
  const flags = [`--http-port=${await freePort()}`]
  const { http, stop } = await start(t, 'tls', flags, env)
  await assert.rejects(connect(http.url), { code: 'client.unreachable', message: /certificate/ })
  await assert.rejects(connect(http.url, { tls: { ca: authority.certificate } }), { code: /^client\./ })
  const db = await clientOf(t, http.url, {
    tls: { ca: authority.certificate, cert: issued.certificate, key: issued.key },
  })
  const watching = collect(db.watch(), 2)
  const create = { ifAbsent: true, idempotencyKey: 'create' }
  const revision = await db.put('a', 'one', create)
  await stop('SIGKILL')
  const [repeated] = await Promise.all([db.put('a', 'one', create), start(t, 'tls', flags, env)])
  assert.equal(repeated, revision)
  const large = 'x'.repeat(1_000_000)
  await db.put('a', large)
  assert.deepEqual(
    (await watching).map(({ value }) => textOf(value)),
    ['one', large],
  )
})

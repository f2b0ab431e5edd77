/** Disk use by prefix on a real server: every kind of data and the viewer's rights. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { total } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { connect, utf8 } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'

preferThisProcess()

interface DiskUse {
  readonly prefixes: readonly { kind: string; prefix: string; bytes: number }[]
  readonly hiddenBytes: number
  readonly diskBytes: number
  readonly files: readonly { bytes: number }[]
}

test('the data of every kind is added up by prefix', async (t) => {
  const flags = ['--http-port=0', '--etcd-port=0', '--workers=2', '--data=data']
  const server = await startServer(flags, { folder: temporaryFolder(t).path })
  t.after(() => server.stop('SIGKILL'))
  const { http, etcd } = server.listeners
  const redis = new Redis({ host: '127.0.0.1', port: server.port, retryStrategy: () => null })
  t.after(() => redis.disconnect())
  const db = await connect(http.url)
  t.after(() => db.close())
  const post = (body: object, headers = {}) =>
    fetch(`${http.url}/v1/disk`, { method: 'POST', body: JSON.stringify(body), headers })
  const use = async (body: object, headers = {}) => (await (await post(body, headers)).json()) as DiskUse
  const sizes = ({ prefixes }: DiskUse) =>
    Object.fromEntries(prefixes.map((row) => [`${row.kind} ${row.prefix}`, row.bytes]))
  const value = 'v'.repeat(100)

  await redis.hset('queue:jobs', Object.fromEntries(Array.from({ length: 50 }, (_, i) => [10_000 + i, value])))
  await redis.pipeline().set('app:user:1', value).select(5).set('\x1b[2J:a', value).select(0).exec()
  await db.keyspace('a:b', { key: utf8, value: utf8 }).put('k', value)
  const put = { key: btoa('/registry/pods/a'), value: btoa(value) }
  await fetch(`${etcd.url}/v3/kv/put`, { method: 'POST', body: JSON.stringify(put) })
  const small = sizes(await use({}))
  assert.equal(small['keys queue:'], 32 + 10 + 24 + 50 * (32 + 9 + 5 + 100))
  assert.equal(small['db5 \x1b[2J:'], 32 + 6 + 100)
  assert.equal(small['keyspace keyspace:a%3Ab:'], 32 + 1 + 100)
  assert.equal(small['etcd /registry/'], 32 + 16 + 32 + 100)

  const { diskBytes, files } = await use({})
  assert.equal(diskBytes, total(files, 'bytes'), 'the total counts every file, including the reserve')

  assert.deepEqual(sizes(await use({ prefix: 'app:' })), { 'keys app:user:': 32 + 10 + 100 })

  await redis.call('ACL', 'SETUSER', 'viewer', 'on', '>secret', '~queue:*', '+@read', '+info')
  const viewer = { authorization: `Basic ${btoa('viewer:secret')}` }
  const seen = await use({}, viewer)
  assert.deepEqual(seen.prefixes.map(({ prefix }) => prefix).filter(Boolean), ['queue:'])
  assert.equal(seen.hiddenBytes, 142 + 138 + 133 + 180)
  assert.deepEqual(await redis.call('ACL', 'LOG'), [])
  assert.equal((await post({ prefix: 'app:' }, viewer)).status, 403)
  await redis.call('ACL', 'SETUSER', 'viewer', '-scan')
  assert.deepEqual((await use({}, viewer)).prefixes.map(({ prefix }) => prefix).filter(Boolean), [])
  assert.equal((await post({ prefix: 'queue:' }, viewer)).status, 403)
  assert.equal((await post({ limit: 0 })).status, 400)

  const { stdout } = await orbitOk(['disk', '\x1b', '--url', http.url])
  assert.match(stdout, /^files: .*\b\d log \([\d.]+ MiB\)/m)
  assert.match(stdout, /^138 B +1 +db5 +\\x1b\[2J:$/m)
})

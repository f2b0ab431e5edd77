/**
 * Failures while importing from a real Redis: lost connections; a source that changes, is emptied, is still being written or
 * is a cluster node; a full target; and an import that is interrupted or killed.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { schemas } from '@orbitkv/node'
import { jsonInProcess, runInProcess, startInProcess } from '@orbitkv/node/in-process'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { RawClient } from '../redis/resp.ts'
import { startOurs, startRealRedis } from '../redis/servers.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbit, Run } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { assertEqual, type Command, fill, seed, startWriter, textOf } from './redis-contents.ts'
import { type Proxy, type Source, type Summary, skip, startProxy, startSource, startTarget } from './redis-servers.ts'

interface Scene {
  readonly folder: string
  readonly source: Source
  readonly target: { readonly url: string; readonly client: RawClient }
  readonly proxy: Proxy
  /** The arguments of an import through the proxy. */
  readonly args: readonly string[]
}

async function prepare(context: TestContext): Promise<Scene> {
  const source = await startSource(context)
  const target = await startTarget(context)
  const proxy = await startProxy(context, source.port)
  const args = ['import', proxy.url, '--url', target.url]
  return { folder: temporaryFolder(context).path, source, target, proxy, args }
}

const importJson = (args: readonly string[], folder: string) =>
  jsonInProcess<Summary>(args, schemas.import.fields, { folder })

const keysOf = async (client: RawClient): Promise<number> => Number(textOf(await client.call('DBSIZE')))

const manyKeys = (count: number): Command[] => Array.from({ length: count }, (_, i): Command => ['SET', `more:${i}`, i])

test(`a lost connection is reopened, seed ${seed}`, { skip }, async (context) => {
  const { folder, source, target, proxy, args } = await prepare(context)
  await fill(source.client)
  proxy.afterBytes(200_000, proxy.cut)
  const writing = await RawClient.connect(source.port)
  context.after(() => writing.close())
  const writer = startWriter(writing)
  const run = startInProcess([...args, '--follow'], { folder })
  await run.says(/is unreachable \(.*\); trying again in 500 ?ms/)
  await run.says(/following redis:/)
  proxy.cut()
  await run.says(/stopped sending notifications; it will be compared/)
  await writer.stop()
  run.interrupt()
  const finished = await run.finished
  // If the signal arrived before the reconnection, the import exits immediately, and rerunning it resumes.
  if (finished.code !== 0) {
    assert.match(finished.stderr, /closed the connection/)
    await importJson(args, folder)
  }
  await assertEqual(target.client, source.client)
})

test(`an import that is interrupted at any point resumes, seed ${seed}`, { skip }, async (context) => {
  const { folder, source, target, proxy, args } = await prepare(context)
  await fill(source.client)
  await source.client.pipeline(manyKeys(1500))
  const random = new Random(seed)
  let interrupted = 0
  let bytes = random.between(20_000, 200_000)
  for (;;) {
    const run = startInProcess(args, { folder })
    proxy.afterBytes(bytes, run.interrupt)
    const { code, stderr } = await run.finished
    if (code === 0) break
    assert.equal(code, 130, stderr)
    assert.match(stderr, /[\d,]+ keys? of redis:.* imported; run the same command to continue/)
    if (interrupted++ > 0) assert.match(stderr, /continuing redis:.* after [\d,]+ keys?\n/)
    // Interrupt later each time, through the end of the copy and of the comparison.
    bytes += random.between(100_000, 500_000)
  }
  assert.ok(interrupted > 1)
  proxy.afterBytes(Number.POSITIVE_INFINITY, () => {})
  await assertEqual(target.client, source.client)
})

test('a killed import resumes', { skip }, async (context) => {
  const { folder, source, target } = await prepare(context)
  const count = 50_000
  await source.client.pipeline(manyKeys(count))
  const args = ['import', source.url, '--url', target.url]
  // Kill it during the first page, and again later.
  for (const keys of [1, 12_000]) {
    const run = new Run(args, { folder })
    while ((await keysOf(target.client)) < keys);
    run.child.kill('SIGKILL')
    await run.finished
  }
  const summary = await importJson(args, folder)
  assert.ok(summary.resumed_at >= 4096, `resumed at ${summary.resumed_at}`)
  assert.ok(summary.resumed_at < count)
  assert.equal(summary.mended, 0)
  assert.equal(await assertEqual(target.client, source.client), summary.verified)
})

test('keys that change type or are deleted while being read are imported in their new state', {
  skip,
}, async (context) => {
  const { folder, source, target, proxy, args } = await prepare(context)
  await fill(source.client)
  const once = new Map<string, Command[]>([
    [
      'STRLEN',
      [
        ['DEL', 'text'],
        ['RPUSH', 'text', 'a list now'],
      ],
    ],
    [
      'HSCAN',
      [
        ['DEL', 'user:1'],
        ['SET', 'user:1', 'a string now'],
      ],
    ],
    [
      'LRANGE',
      [
        ['DEL', 'queue', 'large list'],
        ['SADD', 'queue', 'a set now'],
      ],
    ],
    ['XRANGE', [['DEL', 'trimmed']]],
    [
      'CONSUMERS',
      [
        ['XGROUP', 'DESTROY', 'stream', 'readers'],
        ['DEL', 'large stream'],
      ],
    ],
  ])
  proxy.before = async (commands) => {
    for (const [name, changes] of once) {
      if (!commands.includes(name)) continue
      once.delete(name)
      await source.client.pipeline(changes)
    }
  }
  const summary = await importJson(args, folder)
  assert.equal(once.size, 0)
  assert.equal(summary.mended, 0)
  assert.equal(await assertEqual(target.client, source.client), summary.verified)
})

test('a key that changes its type and vanishes while it is read is still followed', { skip }, async (context) => {
  const { folder, source, target, proxy, args } = await prepare(context)
  await source.client.call('SET', 'a', 'a string')
  const run = startInProcess([...args, '--follow'], { folder })
  await run.says(/following/)
  const vanished = Promise.withResolvers<void>()
  proxy.before = async (commands) => {
    if (commands.includes('LRANGE')) return void (await source.client.call('DEL', 'a'))
    if ((await keysOf(source.client)) === 0) vanished.resolve()
  }
  await source.client.pipeline([['MULTI'], ['DEL', 'a'], ['RPUSH', 'a', 'a list'], ['EXEC']])
  await vanished.promise
  await source.client.call('SET', 'a', 'a string again')
  run.interrupt()
  const { code, stderr } = await run.finished
  assert.equal(code, 0, stderr)
  assert.equal(await assertEqual(target.client, source.client), 1)
})

test('writes to the source during cut-over are reported, and rerunning the import copies them', {
  skip,
}, async (context) => {
  const { folder, source, target, proxy, args } = await prepare(context)
  await source.client.call('SET', 'a', 1)
  const run = startInProcess([...args, '--follow'], { folder })
  await run.says(/following/)
  // Each comparison begins with a SCAN.
  proxy.before = async (commands) => {
    if (commands.includes('\r\nSCAN\r\n')) await source.client.call('INCR', 'counter')
  }
  run.interrupt()
  const { code, stderr } = await run.finished
  assert.notEqual(code, 0)
  assert.match(stderr, /is still being written: 1 keys? differed.*cli\.source_still_written/)
  proxy.before = async () => {}
  assert.equal((await importJson(args, folder)).mended, 0)
  assert.equal(await assertEqual(target.client, source.client), 2)
})

test('a source that restarts empty is not followed, and the copied keys are kept', { skip }, async (context) => {
  const { folder, source, target, proxy, args } = await prepare(context)
  await source.client.pipeline(manyKeys(100))
  const empty = await startOurs()
  context.after(() => empty.close())
  const run = startInProcess([...args, '--follow'], { folder })
  await run.says(/following/)
  proxy.port = empty.port
  proxy.cut()
  const { code, stderr } = await run.finished
  assert.equal(code, 7, stderr)
  assert.match(stderr, /restarted empty after 100 keys were copied.*--restart \(cli\.source_emptied\)/)
  assert.ok((await keysOf(target.client)) >= 100)
})

test('a full target stops the import, which resumes once there is space', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  const source = await startSource(context)
  await source.client.call('SELECT', 1)
  await source.client.pipeline(manyKeys(100))
  await source.client.call('CONFIG', 'SET', 'maxmemory', 1)
  const args = ['import', `${source.url}/1`, '--url', source.url]
  const { code, stderr } = await runInProcess(args, { folder })
  assert.notEqual(code, 0)
  assert.match(stderr, /OOM command not allowed.*\(cli\.server_error\)/)
  await source.client.call('CONFIG', 'SET', 'maxmemory', 0)
  assert.equal((await importJson(args, folder)).verified, 100)
})

test('a node of a Redis Cluster is refused', { skip }, async (context) => {
  const folder = temporaryFolder(context).path
  // The default bus port is 10,000 above the client port, where an outgoing connection may hold it.
  const node = await startRealRedis(['--cluster-enabled', 'yes', '--cluster-port', String(await freePort())])
  context.after(() => node.close())
  const args = ['import', `redis://127.0.0.1:${node.port}`, '--data', 'store']
  const { code, stderr } = await runInProcess(args, { folder })
  assert.equal(code, 7)
  assert.match(stderr, /is a Redis Cluster node.*\(cli\.source_cluster\)/)
})

test('TLS accepts a CA from NODE_EXTRA_CA_CERTS, and rejects an unknown one', {
  skip: skip || missingOpenssl(),
}, async (context) => {
  const folder = temporaryFolder(context).path
  const authority = makeAuthority(folder, 'source')
  const { certificateFile, keyFile } = authority.issue('localhost')
  const port = await freePort()
  const files = ['--tls-cert-file', certificateFile, '--tls-key-file', keyFile, '--tls-ca-cert-file']
  const tls = ['--tls-port', String(port), ...files, authority.certificateFile, '--tls-auth-clients', 'no']
  const redis = await startRealRedis(tls)
  context.after(() => redis.close())
  const client = await RawClient.connect(redis.port)
  await client.call('SET', 'a', 1)
  client.close()
  const args = ['import', `rediss://localhost:${port}`, '--data', 'store']
  const unknown = await runInProcess(args, { folder })
  assert.equal(unknown.code, 6)
  assert.match(unknown.stderr, /certificate of rediss:.* is not trusted .*NODE_EXTRA_CA_CERTS.*\(cli\.not_trusted\)/)
  const known = await orbit(args, { folder, env: { NODE_EXTRA_CA_CERTS: authority.certificateFile } })
  assert.equal(known.code, 0, known.stderr)
  assert.match(known.stdout, /verified: 1 key compared/)
})

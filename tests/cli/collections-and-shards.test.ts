/**
 * Client commands on data that is not one ordered list of plain keys: collections in a directory, and keys spread over the
 * shards of several workers.
 */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { RawClient } from '../redis/resp.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer as start } from '../support/orbit.ts'

preferThisProcess()

/** Starts a server that stops when the test ends. */
async function startServer(context: TestContext, args: readonly string[]) {
  const server = await start(args)
  context.after(() => server.stop())
  return server
}

test('a collection in a directory cannot be read, deleted or overwritten as a plain value', async (context) => {
  const folder = temporaryFolder(context).path
  const store = join(folder, 'store')
  const server = await startServer(context, ['--data', store])
  const client = await RawClient.connect(server.port)
  await client.call('HSET', 'h', 'field', 'value')
  client.close()
  await server.stop()

  writeFileSync(join(folder, 'over.ndjson'), '{"key":"h","value":"x"}\n')
  for (const args of [
    ['get', 'h'],
    ['get', 'h', '--json'],
    ['del', 'none', 'h'],
    ['import', 'over.ndjson'],
  ]) {
    const refused = await orbit([...args, '--data', store], { folder })
    assert.equal(refused.code, 4, args.join(' '))
    assert.match(refused.stdout + refused.stderr, /cli\.collection/)
  }

  const again = await startServer(context, ['--data', store])
  const reader = await RawClient.connect(again.port)
  assert.deepEqual(await reader.call('HGET', 'h', 'field'), { bulk: 'value' })
  reader.close()
})

test('with several workers, an import reaches every shard, and scan and export return every key', async (context) => {
  const folder = temporaryFolder(context).path
  const server = await startServer(context, ['--data', join(folder, 'store'), '--workers', '2', '--shards', '5'])
  const keys = Array.from({ length: 3000 }, (_, i) => `key:${String(i).padStart(4, '0')}`)
  const expiresAt = Date.now() + 3_600_000
  const lines = keys.map((key, i) =>
    JSON.stringify({ key, value: `value ${i}`, ...(i % 7 === 0 ? { expires_at: expiresAt } : {}) }),
  )
  writeFileSync(join(folder, 'in.ndjson'), `${lines.join('\n')}\n`)
  const where = ['--url', server.url]
  const imported = await orbitOk(['import', 'in.ndjson', ...where], { folder })
  assert.match(imported.stdout, /^imported 3,000 of 3,000 records/)

  assert.equal((await orbitOk(['scan', '--keys-only', ...where])).stdout, `${keys.join('\n')}\n`)
  assert.equal(
    (await orbitOk(['scan', '--keys-only', '--gt', 'key:0997', '--limit', '2', ...where])).stdout,
    'key:0998\nkey:0999\n',
  )

  const client = await RawClient.connect(server.port)
  await client.call('HSET', 'key:0001:hash', 'field', 'value')
  client.close()
  const exported = await orbitOk(['export', 'out.ndjson', '--plain', ...where], { folder })
  assert.match(exported.stdout + exported.stderr, /1 key/)
  const records = readFileSync(join(folder, 'out.ndjson'), 'utf8').trimEnd().split('\n')
  const found = records.map((line) => JSON.parse(line) as { key: string; value: string; expires_at?: number })
  assert.deepEqual(
    found.map(({ key, value }) => [key, value]),
    keys.map((key, i) => [key, `value ${i}`]),
  )
  for (const [i, record] of found.entries()) {
    if (i % 7 === 0) assert.ok(Math.abs((record.expires_at ?? 0) - expiresAt) < 60_000, record.key)
    else assert.equal(record.expires_at, undefined)
  }
})

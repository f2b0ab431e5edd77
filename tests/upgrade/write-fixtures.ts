/**
 * Writes the upgrade fixtures with a released version. Committed fixtures are never rewritten.
 *
 *   node tools/run.mjs tests/upgrade/write-fixtures.ts RELEASE_CHECKOUT OUTPUT_DIRECTORY
 */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type * as orbitkv from 'orbitkv'
import { RawClient } from '../redis/resp.ts'
import { declareKeyspaces, fillRedis, longestMember, readRedis } from './contents.ts'

const [release, output] = process.argv.slice(2).map((path) => resolve(path))
assert.ok(release && output, 'usage: write-fixtures.ts RELEASE_CHECKOUT OUTPUT_DIRECTORY')

for (const [name, workers] of Object.entries({ 'redis-v1': '1', 'shards-v1': '2' })) {
  const flags = ['--data', join(output, name, 'store'), '--workers', workers, '--redis-port=0', '--metrics-port=0']
  const server = spawn(process.execPath, [join(release, 'apps/node/bin/orbit.js'), 'serve', '--json', ...flags])
  try {
    const [ready] = await once(server.stdout, 'data')
    const client = await RawClient.connect(JSON.parse(ready).redis.port)
    await fillRedis(client)
    if (workers === '1') await client.call('SWAPDB', 1, 7)
    // A reader of cluster version 1 refuses these. The `redis-v1` output of the next version is committed as `redis-v2`.
    await client.call('ZADD', 'long member', 1, `${longestMember}tail`)
    await client.call('HSET', 'long field', `${longestMember}tail`, 'value')
    writeFileSync(join(output, name, 'expected.ndjson'), `${(await readRedis(client)).join('\n')}\n`)
    client.close()
  } finally {
    server.kill('SIGTERM')
    await once(server, 'exit')
  }
}

const library: typeof orbitkv = await import(join(release, 'apps/orbitkv/src/index.ts'))
const store = await library.open(join(output, 'keyspaces-v1', 'store'))
const { users, scores } = declareKeyspaces(library, store)
await users.put('a', { email: 'old@example.org', city: ['gb', 'London'] })
await users.put('b', { email: 'b@example.org', city: ['nl', 'Rotterdam'] })
await users.put('c', { email: 'c@example.org', city: ['nl', 'Haarlem'] })
await scores.put(['chess', 10], 1)
await store.compact()
await users.put('a', { email: 'a@example.org', city: ['nl', 'Utrecht'] })
await users.delete('c')
await scores.put(['chess', 9.5], 2)
await store.put('raw', 'bytes')
await store.close()

// A store recreates these files, and the reserve is large.
for (const path of globSync(`${output}/{redis,shards,keyspaces}-v1/**/{lock,reserve}`)) rmSync(path)
// Drop most of the zeros that are preallocated after the end of each log.
for (const path of globSync(`${output}/{redis,shards,keyspaces}-v1/**/*.log`)) {
  const usedPages = Math.ceil(readFileSync(path).findLastIndex((byte) => byte !== 0) / 4096)
  truncateSync(path, (usedPages + 1) * 4096)
}

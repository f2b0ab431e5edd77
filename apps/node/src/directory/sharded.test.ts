/** A missing shard is data loss, unless the first start was interrupted. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { markShardsCreated, openShardFolder, shardPath } from './sharded.ts'

/** Creates a directory for two shards, of which only the first exists. */
async function halfCreated({ hasWrites }: { hasWrites: boolean }) {
  const disk = new MemoryDisk()
  const start = async () => {
    const { lock, shards } = await openShardFolder(disk, '/data', { workers: 2, shards: 0, now: 0 })
    lock.release()
    return shards
  }
  await start()
  const store = await open(shardPath('/data', 0), { disk })
  if (hasWrites) await store.put('a', '1')
  await store.close()
  return { disk, start }
}

const missing = { code: 'server.shard_missing', message: /shard-001/ }

test('an interrupted first start continues', async () => {
  const { start } = await halfCreated({ hasWrites: false })
  assert.equal(await start(), 2)
})

test('a shard that shards.json does not list is rejected', async () => {
  const { disk, start } = await halfCreated({ hasWrites: false })
  for (const shard of [1, 2]) await (await open(shardPath('/data', shard), { disk })).close()
  await assert.rejects(start(), { code: 'cli.bad_shards_file', message: /does not list shard-002/ })
})

test('a shard that is missing after the first start is an error', async () => {
  const { disk, start } = await halfCreated({ hasWrites: false })
  await markShardsCreated(disk, '/data')
  await assert.rejects(start(), missing)
})

test('a shard whose conversion was killed between its renames is not reported as lost', async () => {
  const { disk, start } = await halfCreated({ hasWrites: true })
  const path = shardPath('/data', 0)
  disk.makeDirectory(`${path}/convert`)
  disk.rename(`${path}/orbit.json`, `${path}/convert/orbit.json`)
  await assert.rejects(start(), { code: 'server.convert_interrupted', message: /shard-000.*run orbit convert again/ })
})

test('without the marker, a write in another shard shows that the first start completed', async () => {
  const { start } = await halfCreated({ hasWrites: true })
  await assert.rejects(start(), missing)
})

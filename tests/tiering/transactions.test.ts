/** Transactions over several shards whose values are in cold storage. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'

preferThisProcess()

test('a MULTI over two shards fetches cold values and commits whole', { skip: noMinio }, async (t) => {
  const s3 = await startS3()
  t.after(() => s3.close())
  const { path: root } = temporaryFolder(t)
  const data = join(root, 'data')
  writeFileSync(
    join(root, 'orbit.toml'),
    `[persistence.s3]\nendpoint = "${s3.endpoint}"\nenable_ssl = false\nregion = "us-east-1"\n` +
      '[data_tiering]\ncold_bucket = "bucket/orbit"\n',
  )
  const options = { folder: root, env: s3Env }
  const serve = async (use: (redis: Redis) => Promise<unknown>) => {
    const server = await startServer(['--data', data, '--workers', '2'], options)
    const redis = new Redis(server.url)
    await use(redis).finally(() => {
      redis.disconnect()
      return server.stop()
    })
  }
  await serve((redis) => redis.mset({ a: 'A'.repeat(5000), b: 'B'.repeat(5000) }))
  await orbitOk(['compact', '--drop-history', '--data', data], options)
  await orbitOk(['tier', 'move', '--to', 'cold', '--data', data], options)
  await serve(async (redis) => {
    const replies = await redis.multi().incr('{a}n').append('a', 'x').incr('{b}n').append('b', 'x').exec()
    assert.deepEqual(
      replies?.map(([error, reply]) => error?.message ?? reply),
      [1, 5001, 1, 5001],
    )
  })
})

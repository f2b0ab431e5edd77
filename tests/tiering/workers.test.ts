/** A server with two workers over cold data in MinIO. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { collect } from '@orbitkv/http/suite'
import { Redis } from 'ioredis'
import type { TierStatus } from 'orbitkv'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { coldEnv, directories, megabyteOf, text } from './stores.ts'

preferThisProcess()

test('with two workers, HTTP and Redis fetch cold values from both shards', { skip: noMinio }, async (t) => {
  const s3 = await startS3()
  t.after(() => s3.close())
  const { root, data } = directories(t)
  const options = { folder: root, env: { ...s3Env, ...coldEnv(s3.endpoint), ORBIT_PERSISTENCE_BACKEND: 'lsm_tree' } }
  const serve = async () => {
    const server = await startServer(['--data', data, '--workers=2', '--http-port=0'], options)
    t.after(() => server.stop())
    const { http } = JSON.parse((await server.run.says(/^.*\n/))[0])
    const db = await connect(http.url, { timeout: 60_000, attemptTimeout: 60_000 })
    t.after(() => db.close())
    return { server, db }
  }
  // The two hash tags map to different shards.
  const keysOf = (...indexes: number[]) => ['{a}', '{b}'].flatMap((tag) => indexes.map((index) => tag + index))
  const assertValues = (values: unknown[], keys: string[]) =>
    assert.ok(keys.every((key, i) => values[i] === megabyteOf(Number(key.at(-1)))))

  const first = await serve()
  for (const key of keysOf(0, 1, 2, 3, 4, 5, 6, 7, 8)) await first.db.put(key, megabyteOf(Number(key.at(-1))))
  await first.db.close()
  await first.server.stop()
  const moved = await orbitOk(['tier', 'move', '--to', 'cold', '--data', data, '--json'], options)
  assert.equal(JSON.parse(moved.stdout).stores.filter(({ coldBytes }: TierStatus) => coldBytes > 0).length, 2)

  const { server, db } = await serve()
  const redis = new Redis(server.url)
  t.after(() => redis.disconnect())
  assertValues((await db.getMany(keysOf(0))).map(text), keysOf(0))
  assertValues(await Promise.all(keysOf(2).map((key) => redis.get(key))), keysOf(2))
  for (const key of keysOf(4)) {
    await db.transact(async (tx) => tx.put(`${key}:length`, String((await tx.get(key))?.length)))
    assert.equal(await redis.get(`${key}:length`), String(1024 * 1024))
  }
  const page = (await collect(db.range({ gte: '{b}6' }))).map(({ value }) => text(value))
  assertValues(page, keysOf(6, 7, 8).slice(3))

  await s3.close()
  await assert.rejects(redis.get('{a}7'), /cold storage/)
  assert.ok(await db.has('{a}7'))
  assert.equal((await server.stop()).code, 0)
})

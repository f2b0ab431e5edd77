/** `orbit tier` and a server over cold data in MinIO, and kills during a move. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { Redis } from 'ioredis'
import { type TierStatus, tiersOf } from 'orbitkv'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { assertWhole, backends, directories, fill, megabyteOf, openTiered } from './stores.ts'

preferThisProcess()

test('commands, blocked clients, transactions and scripts fetch cold values', { skip: noMinio }, async (t) => {
  const s3 = await startS3()
  t.after(() => s3.close())
  const { root, data, warmDirectory } = directories(t)
  writeFileSync(
    join(root, 'orbit.toml'),
    `[persistence.s3]\nendpoint = "${s3.endpoint}"\nenable_ssl = false\nregion = "us-east-1"\n` +
      `[data_tiering]\nwarm_directory = ${JSON.stringify(warmDirectory)}\ncold_bucket = "bucket/orbit"\n`,
  )
  const options = { folder: root, env: s3Env }
  const serve = async (use: (redis: Redis) => Promise<void>) => {
    const server = await startServer(['--data', data], options)
    const redis = new Redis(server.url)
    await use(redis).finally(() => {
      redis.disconnect()
      return server.stop()
    })
  }
  const fields = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`f${i}`, `${i}`.repeat(200)]))
  await serve(async (redis) => {
    for (let i = 0; i < 8; i++) await redis.set(`k${i}`, megabyteOf(i))
    await redis.hset('hash', fields)
    await redis.rpush('list', ...Object.values(fields))
  })
  await orbitOk(['compact', '--drop-history', '--data', data], options)
  const moved = await orbitOk(['tier', 'move', '--to', 'cold', '--data', data, '--json'], options)
  assert.ok((JSON.parse(moved.stdout).stores[0] as TierStatus).coldBytes > 8 * 1024 * 1024 + 100_000)

  await serve(async (redis) => {
    const blocked = redis.duplicate()
    const popped = blocked.blpop('queue', 0).finally(() => blocked.disconnect())
    await eventually(async () => /blocked_clients:1/.test(await redis.info('clients')))
    await redis.rename('list', 'queue')
    assert.deepEqual([await popped, await redis.llen('queue')], [['queue', fields.f0], 299])
    const [first, pong] = await Promise.all([redis.get('k0'), redis.ping()])
    assert.ok(first === megabyteOf(0) && pong === 'PONG')
    await redis.watch('count')
    const replies = await redis.multi().incr('count').getrange('k2', 0, 2).incr('count').select(1).exec()
    assert.deepEqual(
      replies?.flatMap(([, reply]) => reply),
      [1, '222', 2, 'OK'],
    )
    await redis.select(0)
    const script = "redis.call('INCR', 'count'); return {#redis.pcall('GET', 'k4'), redis.call('GET', 'count')}"
    assert.deepEqual(await redis.eval(script, 0), [1024 * 1024, '3'])
    assert.deepEqual(await redis.hgetall('hash'), fields)
    assert.match((await orbitOk(['tier', '--data', data], options)).stdout, /cold 8\.\d+ MiB/)

    await s3.close()
    await assert.rejects(redis.get('k6'), /cannot read a value from cold storage: .*no answer/)
    assert.deepEqual([await redis.exists('k6'), await redis.set('k6', 'new'), await redis.get('k6')], [1, 'OK', 'new'])
  })
})

for (const backend of backends) {
  test(`${backend}: a kill while data moves between tiers loses nothing`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    const tiering = { warmDirectory, coldTarget }
    let store = await openTiered(data, tiering, { backend })
    await fill(store)
    await store.close()
    const program = `
      import { tiersOf } from 'orbitkv'
      import { openTiered } from './stores.ts'
      const tiers = tiersOf(await openTiered(${JSON.stringify(data)}, ${JSON.stringify(tiering)}))
      for (;;) for (const tier of ['warm', 'cold', 'warm', 'hot']) console.log(tier), await tiers.move(tier)`
    for (let kill = 0; kill < Number(process.env.ORBIT_KILLS ?? 2); kill++) {
      const child = spawn(process.execPath, ['--conditions=orbit-source', '--input-type=module', '-e', program], {
        cwd: import.meta.dirname,
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      const exited = once(child, 'exit')
      for (let moves = 0; moves <= kill % 4; moves++) await Promise.race([once(child.stdout, 'data'), exited])
      await realClock.sleep(5 + ((kill * 13) % 60))
      child.kill('SIGKILL')
      assert.equal((await exited)[1], 'SIGKILL')
      store = await openTiered(data, tiering)
      await assertWhole(store)
      await store.close()
    }
    store = await openTiered(data, tiering)
    assert.equal((await tiersOf(store).move('hot')).warmBytes, 0)
    await store.close()
  })
}

test('a release without a valid time is refused', async (t) => {
  const { code, stderr } = await orbit(['tier', 'release', '--before', '5', '--data', directories(t).data])
  assert.equal(code, 2)
  assert.match(stderr, /--before with a time/)
})

test('settings that cannot work are named', async () => {
  const tiers = { ORBIT_DATA_TIERING_WARM_DIRECTORY: 'warm', ORBIT_DATA_TIERING_COLD_BUCKET: 'bucket' }
  for (const [env, fault] of [
    [{ ORBIT_PERSISTENCE_BACKEND: 'rocksdb' }, /needs the backend mmap or lsm_tree, not rocksdb/],
    [{ ORBIT_DATA_TIERING_HOT_DATA_THRESHOLD_HOURS: '9000' }, /must not exceed warm_data_threshold_days/],
    [
      { ORBIT_DATA_TIERING_COLD_STORAGE_BACKEND: 'azure', ORBIT_DATA_TIERING_COLD_ENDPOINT: '127.0.0.1:1' },
      /does not apply to azure/,
    ],
  ] as const) {
    const { stdout, stderr } = await orbit(['config', 'check'], { env: { ...tiers, ...env } })
    assert.match(stdout + stderr, fault)
  }
})

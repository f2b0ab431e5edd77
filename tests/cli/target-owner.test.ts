/** A server does not start if its backup target shows that its data may be stale. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

for (const workers of ['1', '2']) {
  test(`with ${workers} workers, a rehearsal and an old copy do not start, a wrong key warns, and the remedies work`, async (t) => {
    const folder = temporaryFolder(t).path
    const env = { ORBIT_BACKUP_TARGET: `${folder}/backups`, ORBIT_BACKUP_KEY: 'ab'.repeat(32) }
    const run = (line: string) => orbitOk(line.split(' '), { folder, env })
    const start = (data: string, more = {}) =>
      startServer(['--data', data, '--workers', workers], { folder, env: { ...env, ...more } })
    async function write(data: string, value: string): Promise<void> {
      const server = await start(data)
      const redis = new Redis(server.url)
      await redis.mset({ a: value, b: value })
      redis.disconnect()
      await run(`backup --url ${server.url}`).finally(() => server.stop())
    }
    await write('data', 'old')
    fs.cpSync(`${folder}/data`, `${folder}/copy`, { recursive: true })
    await run('put a new --data data')
    await run('backup --data data')
    await run('restore --data rehearsal')
    const before = fs.globSync(`${folder}/backups/**`)
    const keyless = await start('data', { ORBIT_BACKUP_KEY: '' })
    await keyless.run.says(/backup\.(other|needs)_key.*backups-failing/s, 'output').finally(() => keyless.stop())
    await assert.rejects(start('rehearsal'), /backup\.not_owner/)
    await assert.rejects(start('copy'), /backup\.behind/)
    assert.deepEqual(fs.globSync(`${folder}/backups/**`), before)
    await run('restore --data heir --take-over')
    assert.equal((await run('get a --data heir')).stdout, 'new')
    await write('heir', 'heir')
    await run('backup prune')
  })
}

test('a target that fails stops no start, and a refusal that comes later is a warning', async (t) => {
  const folder = temporaryFolder(t).path
  fs.writeFileSync(`${folder}/volume`, '')
  const target = `${folder}/volume/backups`
  const env = { ORBIT_BACKUP_TARGET: target, ORBIT_BACKUP_ARCHIVE_EVERY: '1s' }
  const server = await startServer(['--data', `${folder}/data`], { env })
  t.after(() => server.stop())
  await orbitOk(['backup', 'adopt', '--to', `${folder}/mounted/backups`, '--store', 'a'.repeat(32)])
  fs.rmSync(`${folder}/volume`)
  fs.renameSync(`${folder}/mounted`, `${folder}/volume`)
  const [, id] = await server.run.says(/--store ([0-9a-f]{32})/, 'output')
  await server.run.says(/backups-failing/, 'output')
  await orbitOk(['backup', 'adopt', '--to', target, '--store', id])
  await eventually(() => orbitOk(['backup', 'verify', '--to', target]))
})

/** Clients that are not cluster-aware, on the shared port of a server with two workers. */

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { Redis } from 'ioredis'
import { onPath } from '../../tools/debian.mjs'
import { type Server, startServer } from '../support/orbit.ts'

const python = onPath('debian-python3') ? 'debian-python3' : 'python3'
const folder = mkdtempSync(join(tmpdir(), 'orbit-cross-shard-'))
const squares = Array.from({ length: 10 }, (_, number) => number * number)
let server: Server

before(async () => {
  server = await startServer(['--data', folder, '--workers', '2'])
})
after(async () => {
  assert.equal((await server.stop()).code, 0)
  rmSync(folder, { recursive: true, force: true })
})

function missing(library: string): string | false {
  const { status } = spawnSync(python, ['-c', `import ${library}, redis`])
  return status !== 0 && `${library} is not installed (Debian: python3-${library} and python3-redis)`
}

async function runJobs(library: string): Promise<number[]> {
  const args = ['-B', join(import.meta.dirname, 'python_queues.py'), library, String(server.port)]
  return JSON.parse((await promisify(execFile)(python, args, { timeout: 150_000 })).stdout)
}

test('MSET, MULTI and a blocking pop accept keys of both workers', async (t) => {
  const redis = new Redis(server.port)
  t.after(() => redis.disconnect())
  assert.equal(await redis.mset('a', '1', 'b', '2'), 'OK')
  assert.deepEqual(await redis.multi().sadd('queues', 'mail').lpush('mail', 'job').exec(), [
    [null, 1],
    [null, 1],
  ])
  assert.deepEqual(await redis.brpop('urgent', 'mail', 1), ['mail', 'job'])
})

test('Celery runs tasks of several priorities and a chord', { skip: missing('celery') }, async () => {
  assert.deepEqual(await runJobs('celery'), [...squares, 285])
})

test('RQ runs the jobs of two queues', { skip: missing('rq') }, async () => {
  assert.deepEqual(await runJobs('rq'), squares)
})

/**
 * Runs BullMQ jobs with delays, retries and 10 KB payloads against `orbit serve` with default settings. Fails if a job
 * is lost, completed twice or damaged, and prints the rate and the server's CPU time for each tenth of the jobs.
 *
 *   node tools/run.mjs tests/redis/bullmq-soak.ts [JOBS]      (default 100000)
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Queue, Worker } from 'bullmq'
import { startServer } from '../cli/orbit.ts'
import { textOf } from '../cli/redis-contents.ts'
import { RawClient } from './resp.ts'

const jobCount = Number(process.argv[2] ?? 100_000)
assert.ok(jobCount > 0 && jobCount % 1000 === 0, 'JOBS must be a multiple of 1000')
const [bulkJobs, backlogJobsMax, keptJobs, stallMsMax] = [100, 1000, 1000, 60_000]
const payloadOf = (id: number): string => ''.padEnd(10_000, `${id} `)

const directory = mkdtempSync(join(tmpdir(), 'orbit-bullmq-'))
const server = await startServer(['--data', directory])
const client = await RawClient.connect(server.port)
const connection = { host: '127.0.0.1', port: server.port }
const queue = new Queue('soak', {
  connection,
  defaultJobOptions: { attempts: 2, backoff: { type: 'fixed', delay: 50 }, removeOnComplete: keptJobs },
})
const completions = new Uint8Array(jobCount)
let [added, completed, retried] = [0, 0, 0]
const worker = new Worker<{ id: number; payload: string }>(
  'soak',
  async ({ data, attemptsMade }) => {
    assert.ok(data.payload === payloadOf(data.id), 'the payload is intact')
    if (data.id % 10 === 1 && attemptsMade === 0) throw new Error('every tenth job fails once')
  },
  { connection, concurrency: 50 },
)
worker.on('failed', () => retried++)
worker.on('completed', ({ data }) => {
  completions[data.id]!++
  completed++
})

async function runUntil(target: number): Promise<void> {
  while (completed < target) {
    if (added === jobCount || added - completed >= backlogJobsMax) {
      await once(worker, 'completed', { signal: AbortSignal.timeout(stallMsMax) })
      continue
    }
    const ids = Array.from({ length: bulkJobs }, () => added++)
    await queue.addBulk(
      ids.map((id) => ({ name: 'job', data: { id, payload: payloadOf(id) }, opts: { delay: id % 5 === 0 ? 100 : 0 } })),
    )
  }
}

async function serverCpuSeconds(): Promise<number> {
  const times = textOf(await client.call('INFO', 'cpu')).matchAll(/used_cpu_(?:sys|user):([\d.]+)/g)
  return [...times].reduce((sum, [, seconds]) => sum + Number(seconds), 0)
}

try {
  const step = jobCount / 10
  for (let target = step; target <= jobCount; target += step) {
    const [startMs, startCpuSeconds] = [performance.now(), await serverCpuSeconds()]
    await runUntil(target)
    const rate = Math.round((1000 * step) / (performance.now() - startMs))
    const cpuMicros = Math.round((1e6 * ((await serverCpuSeconds()) - startCpuSeconds)) / step)
    console.log(`${target} jobs: ${rate} jobs/s, ${cpuMicros} µs of server CPU per job`)
  }
  assert.equal(
    completions.findIndex((count) => count !== 1),
    -1,
  )
  assert.equal(retried, jobCount / 10)
  assert.equal(await queue.getJobCountByTypes('waiting', 'delayed', 'active', 'failed'), 0)
  console.log(`all ${jobCount} jobs completed exactly once, ${retried} of them after a retry`)
} finally {
  await worker.close(true)
  await queue.close()
  client.close()
  await server.stop()
  rmSync(directory, { recursive: true })
}

/** The aged workloads over the Redis protocol. Cost is the server's CPU time, so the client's speed does not count. */

import { readdirSync, readFileSync } from 'node:fs'
import { Random } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { condaProgram } from '../../tools/conda.mjs'
import { residentMemory } from '../harness/process-stats.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type RunningServer, startServer } from '../redis/servers.ts'
import { type Aged, age, hotKeys, players, stepOperations, type WorkloadName } from './ageing.ts'
import { Jobs } from './bullmq.ts'

const [small, large] = ['x'.repeat(100), 'x'.repeat(1000)]

const commands: Record<WorkloadName, (i: number, random: Random) => (string | number)[]> = {
  // One job always waits, so that the list is never deleted.
  queue: (i) => (i % 2 === 0 || i === 1 ? ['rpush', 'jobs', small] : ['lpop', 'jobs']),
  leaderboard(i, random) {
    const player = `player:${random.below(players)}`
    if (i % 2 === 0) return ['zincrby', 'board', 1 + random.below(1000), player]
    return i % 4 === 1 ? ['zrank', 'board', player] : ['zrevrange', 'board', 0, 9]
  },
  'hot keys': (i) => ['set', `key:${i % hotKeys}`, large],
}

export async function ageServer(name: 'orbit' | 'valkey', workload: WorkloadName, operations: number): Promise<Aged> {
  const folder = temporaryFolder('orbit-aged-')
  const server = await start(name, folder.path)
  const client = new Redis(server.port, '127.0.0.1')
  try {
    const random = new Random(1)
    const step = async (first: number): Promise<void> => {
      const batch = Array.from({ length: stepOperations }, (_, i) => commands[workload](first + i, random))
      for (const [error] of (await client.pipeline(batch).exec()) ?? []) if (error !== null) throw error
    }
    const costs = await age(operations, step, () => cpuNs(server.pid))
    return { ...costs, privateBytes: residentMemory(server.pid).anonymousBytes }
  } finally {
    client.disconnect()
    await server.stop()
    folder.remove()
  }
}

/** The server's CPU time per job, over the second half of the jobs. */
export async function runJobs(name: 'orbit' | 'valkey', count: number, backend: string): Promise<{ jobNs: number }> {
  const folder = temporaryFolder('orbit-bullmq-')
  const server = await start(name, folder.path, { ORBIT_PERSISTENCE_BACKEND: backend })
  const jobs = new Jobs(server.port, count)
  try {
    await jobs.runUntil(count / 2)
    const startNs = cpuNs(server.pid)
    await jobs.runUntil(count)
    const jobNs = (cpuNs(server.pid) - startNs) / (count / 2)
    await jobs.assertAllDone()
    return { jobNs }
  } finally {
    await jobs.close()
    await server.stop()
    folder.remove()
  }
}

function start(name: 'orbit' | 'valkey', folder: string, variables = {}): Promise<RunningServer> {
  const options = { folder, durable: false, core: 0 }
  if (name === 'orbit') return startServer(name, { ...options, variables })
  const peer = condaProgram('valkey-server')
  if (peer === undefined) throw new Error('valkey-server is not installed; `npm run test:system` installs it')
  return startServer('redis', { ...options, peer, redisLogs: true })
}

function cpuNs(pid: number): number {
  const threadNs = (thread: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10)
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + threadNs(thread), 0)
}

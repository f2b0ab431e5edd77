/** The aged workloads over the Redis protocol. Cost is the server's CPU time, so the client's speed does not count. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { Random } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { condaProgram } from '../../tools/conda.mjs'
import { residentMemory } from '../harness/process-facts.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type RunningServer, startServer } from '../redis/servers.ts'
import { type Aged, age, hotKeys, players, stepOperations, type WorkloadName } from './ageing.ts'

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
  const server = await (name === 'orbit'
    ? startServer(name, { folder: folder.path, durable: false, core: 0 })
    : startValkey(folder.path))
  // Connecting is retried while Valkey starts; a lasting failure rejects the first command.
  const client = new Redis(server.port, '127.0.0.1').on('error', () => {})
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

async function startValkey(folder: string): Promise<Pick<RunningServer, 'pid' | 'port' | 'stop'>> {
  const program = condaProgram('valkey-server')
  if (program === undefined) throw new Error('valkey-server is not installed; `npm test` installs it')
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  const settings = { port, bind: '127.0.0.1', dir: folder, save: '', appendonly: 'yes', appendfsync: 'no' }
  const flags = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, String(value)])
  const child = spawn('taskset', ['-c', '0', program, ...flags], { stdio: 'ignore' })
  const exited = once(child, 'exit')
  const stop = async (): Promise<void> => {
    child.kill()
    await exited
  }
  return { pid: child.pid as number, port, stop }
}

function cpuNs(pid: number): number {
  const threadNs = (thread: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10)
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + threadNs(thread), 0)
}

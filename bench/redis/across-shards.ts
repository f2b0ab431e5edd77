/**
 * The server's CPU time for Redis commands on two workers, as a ratio to another checkout. The servers take turns.
 *
 *   node tools/run.mjs bench/redis/across-shards.ts OTHER_CHECKOUT
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { RawClient } from '../../tests/redis/resp.ts'
import { root } from '../../tests/support/files.ts'
import { median } from '../harness/statistics.ts'

interface Side {
  readonly pid: number
  readonly clients: readonly RawClient[]
}

const rounds = 5
const keys = Array.from({ length: 8 }, (_, i) => `account:${i}`)
const workloads: readonly [name: string, command: string[], calls: number, depth: number][] = [
  ['MGET of 8 keys', ['MGET', ...keys], 1000, 1],
  ['MGET of 8 keys, 16 in a pipeline', ['MGET', ...keys], 3200, 16],
  ['MGET on one shard', ['MGET', '{a}1', '{a}2', '{a}3'], 1000, 1],
  ['GET', ['GET', keys[0]], 1000, 1],
  ['EVAL on one shard', ['EVAL', "return redis.call('GET', KEYS[1])", '1', keys[0]], 1000, 1],
  ['MSET of 8 keys', ['MSET', ...keys.flatMap((key) => [key, 'value'])], 200, 1],
  ['DEL of 8 keys', ['DEL', ...keys], 200, 1],
]

async function start(checkout: string, settings: Record<string, string> = {}): Promise<Side> {
  const flags = ['--json', '--backend=memory', '--workers=2', '--redis-port=0', '--metrics-port=0']
  const args = ['--conditions=orbit-source', join(checkout, 'apps/node/src/main.ts'), 'serve', ...flags]
  const child = spawn(process.execPath, args, {
    env: { ...process.env, ...settings },
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  process.on('exit', () => child.kill('SIGKILL'))
  const [line] = await once(createInterface(child.stdout), 'line')
  // The workers' own ports give each side the same share of forwarded commands.
  const { workers } = JSON.parse(line) as { workers: { port: number }[] }
  const clients = await Promise.all(workers.map(({ port }) => RawClient.connect(port)))
  await clients[0].ok('MSET', ...keys.flatMap((key) => [key, 'value']))
  return { pid: child.pid!, clients }
}

function cpuMicroseconds(pid: number): number {
  const tasks = readdirSync(`/proc/${pid}/task`).map((task) =>
    readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'utf8'),
  )
  return tasks.reduce((sum, text) => sum + Number.parseInt(text, 10) / 1000, 0)
}

async function measure({ pid, clients }: Side, command: string[], calls: number, depth: number): Promise<number> {
  const before = cpuMicroseconds(pid)
  for (let i = 0; i < calls / depth; i++) await clients[i % clients.length].pipeline(Array(depth).fill(command))
  return (cpuMicroseconds(pid) - before) / calls
}

const other = process.argv[2]
const sides = await Promise.all([start(other), start(other, { ORBIT_REDIS_COMPATIBLE: 'true' }), start(root)])
console.log(
  'microseconds of CPU for each call: the other checkout, it with redis.compatible, this one, and the ratio of last to first',
)
for (const [name, command, calls, depth] of workloads) {
  const costs: number[][] = sides.map(() => [])
  for (let round = 0; round < rounds + 2; round++)
    for (const [i, side] of sides.entries()) costs[i].push(await measure(side, command, calls, depth))
  const medians = costs.map((own) => median(own.slice(2)))
  console.log(`${name}: ${medians.map(Math.round).join(', ')}, ${(medians[2] / medians[0]).toFixed(2)}`)
}
process.exit(0)

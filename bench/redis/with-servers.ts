/** Runs a measurement against servers that are filled with the same keys. */

import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { RawClient } from '../../tests/redis/resp.ts'
import { outputOf } from '../harness/machine.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type RunningServer, type ServerName, type ServerOptions, startServer } from './servers.ts'

export const serverCore = 0
export const generatorCore = 1
/** The connection count of both redis-benchmark and clients.c. */
export const clientCount = 50

const fillKeys = 1000

export const both: readonly ServerName[] = ['orbit', 'redis']

export interface Contents {
  readonly keys: number
  readonly valueBytes: number
}

/** Starts and fills the servers in sequence. Stops them when `run` ends or the benchmark is interrupted. */
export async function withServers<Result>(
  names: readonly ServerName[],
  { keys, valueBytes, ...how }: Contents & Pick<ServerOptions, 'durable' | 'redisLogs' | 'peer' | 'tls' | 'variables'>,
  run: (servers: readonly RunningServer[]) => Promise<Result>,
): Promise<Result> {
  const problem = missingTools()
  if (problem !== undefined) throw new Error(problem)
  const folder = temporaryFolder('orbit-bench-')
  // By default, a signal ends the process without running its exit handlers.
  const interrupted = (_: NodeJS.Signals, signal: number): never => process.exit(128 + signal)
  process.once('SIGINT', interrupted).once('SIGTERM', interrupted)
  const servers: RunningServer[] = []
  try {
    for (const name of names) {
      const options = { ...how, folder: mkdtempSync(join(folder.path, `${name}-`)), core: serverCore }
      servers.push(await startServer(name, options))
    }
    for (const { port } of servers) await fill(port, keys, valueBytes)
    return await run(servers)
  } finally {
    for (const server of servers) await server.stop()
    folder.remove()
    process.off('SIGINT', interrupted).off('SIGTERM', interrupted)
  }
}

/** The servers in the order of a round. The order alternates, so that neither always runs first. */
export function inRoundOrder(servers: readonly RunningServer[], round: number): readonly RunningServer[] {
  return round % 2 === 0 ? servers : servers.toReversed()
}

/** A message that names a missing tool, or undefined if all are installed. */
export function missingTools(): string | undefined {
  const tool = ['taskset', 'redis-server', 'redis-benchmark'].find((each) => outputOf(each, ['--version']) === '')
  return tool && `measuring against Redis needs ${tool} (Debian: apt-get install redis util-linux)`
}

/** Keys are named as redis-benchmark names them. */
async function fill(port: number, keys: number, valueBytes: number): Promise<void> {
  const value = 'x'.repeat(valueBytes)
  const client = await RawClient.connect(port)
  for (let first = 0; first < keys; first += fillKeys) {
    const parts = ['MSET']
    for (let key = first; key < Math.min(first + fillKeys, keys); key++) {
      parts.push(`key:${String(key).padStart(12, '0')}`, value)
    }
    await client.ok(...parts)
  }
  const count = await client.ok('DBSIZE')
  client.close()
  if (count !== keys) throw new Error(`the server on port ${port} has ${count} keys, not ${keys}`)
}

/** Compares the client with auto-pipelining ioredis, otherwise at their defaults, on the same server or cluster. */

import { KiB } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { Cluster, Redis } from 'ioredis'

export interface Case {
  readonly part: string
  readonly name: string
  readonly other: string
  readonly target: number
  /** Each measures one round, in operations per second. */
  ours(): Promise<number>
  theirs(): Promise<number>
}

export interface Server {
  readonly part: string
  readonly label: string
  readonly url: string
  readonly redisPort: number
  readonly isCluster: boolean
}

const keyCount = 10_000
const value = 'x'.repeat(KiB)
const targetByCallers = [
  [128, 1],
  [1, 0.8],
] as const

export async function clientCases(
  server: Server,
  durationMs: number,
  after: (cleanup: () => unknown) => void,
): Promise<Case[]> {
  const db = await connect(server.url)
  const address = { host: '127.0.0.1', port: server.redisPort }
  const options = { enableAutoPipelining: true }
  const redis = server.isCluster ? new Cluster([address], options) : new Redis({ ...address, ...options })
  after(() => db.close())
  after(() => redis.disconnect())
  const keys = Array.from({ length: keyCount }, (_, i) => `key:${i}`)
  await Promise.all(keys.map((key) => db.put(key, value)))
  const calls = {
    get: [(key: string) => db.get(key), (key: string) => redis.getBuffer(key)],
    put: [(key: string) => db.put(key, value), (key: string) => redis.set(key, value)],
  }
  return targetByCallers.flatMap(([callers, target]) =>
    Object.entries(calls).map(([name, [ours, theirs]]) => ({
      part: server.part,
      name: `${name}, ${callers} in flight, ${server.label}`,
      other: 'ioredis',
      target,
      ours: () => callsPerSecond(ours, keys, callers, durationMs),
      theirs: () => callsPerSecond(theirs, keys, callers, durationMs),
    })),
  )
}

async function callsPerSecond(
  call: (key: string) => Promise<unknown>,
  keys: readonly string[],
  callers: number,
  durationMs: number,
): Promise<number> {
  const startedMs = performance.now()
  let count = 0
  const caller = async (): Promise<void> => {
    for (; performance.now() - startedMs < durationMs; count++)
      await call(keys[Math.floor(Math.random() * keys.length)])
  }
  await Promise.all(Array.from({ length: callers }, caller))
  return (1000 * count) / (performance.now() - startedMs)
}

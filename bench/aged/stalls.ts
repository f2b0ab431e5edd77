/** How long a PING on another connection waits while one client works on large collections. */

import { Redis } from 'ioredis'
import { RawClient } from '../../tests/redis/resp.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { startServer } from '../redis/servers.ts'

const workloadMs = 1500
const fillStep = 1000

type Workload = (redis: Redis, size: number) => Promise<unknown>

const workloads: Record<string, Workload> = {
  'rank in MULTI': (redis) => redis.multi().zincrby('small', 1, 'm5').zrevrank('small', 'm5').exec(),
  'ends of collections': (redis, size) =>
    Promise.all([redis.zrevrank('z', `m${size - 1}`), redis.zrange('z', '-10', '-1'), redis.lrange('l', -10, -1)]),
  'random picks': async (redis) => redis.sadd('s', (await redis.spop('s')) as string),
  INFO: (redis) => redis.info(),
}

/** The 99th percentile in milliseconds, by workload. */
export async function pingP99ByWorkload(backend: string, size: number): Promise<Record<string, number>> {
  const folder = temporaryFolder('orbit-stalls-')
  const variables = { ORBIT_PERSISTENCE_BACKEND: backend }
  const server = await startServer('orbit', { folder: folder.path, durable: false, core: 0, variables })
  const redis = new Redis(server.port, '127.0.0.1')
  const pinger = await RawClient.connect(server.port)
  try {
    await fill(redis, size)
    const results: Record<string, number> = {}
    for (const [name, workload] of Object.entries(workloads)) {
      const endMs = performance.now() + workloadMs
      const work = async (): Promise<void> => {
        while (performance.now() < endMs) await workload(redis, size)
      }
      ;[results[name]] = await Promise.all([pingP99Ms(pinger, endMs), work()])
    }
    return results
  } finally {
    pinger.close()
    redis.disconnect()
    await server.stop()
    folder.remove()
  }
}

async function fill(redis: Redis, size: number): Promise<void> {
  for (let first = 0; first < size; first += fillStep) {
    const members = Array.from({ length: fillStep }, (_, i) => `m${first + i}`)
    const scored = members.flatMap((member, i) => [first + i, member])
    await Promise.all([redis.zadd('z', ...scored), redis.sadd('s', members), redis.rpush('l', ...members)])
    await redis.mset(members.flatMap((key) => [key, 'x'.repeat(200)]))
  }
  // After a removal from the middle, the list must count elements to find an index.
  await redis.lrem('l', 1, 'm500')
  await redis.zadd('small', ...Array.from({ length: 200 }, (_, i) => [i, `m${i}`]).flat())
}

async function pingP99Ms(pinger: RawClient, endMs: number): Promise<number> {
  const times: number[] = []
  for (let startMs = performance.now(); startMs < endMs; startMs = performance.now()) {
    await pinger.ok('PING')
    times.push(performance.now() - startMs)
  }
  return times.sort((a, b) => a - b)[Math.floor(0.99 * times.length)]
}

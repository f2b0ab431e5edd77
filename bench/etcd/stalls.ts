/** Resuming watchers and unlimited lists: how long they take, and how long a PING or a put waits meanwhile. */

import { once } from 'node:events'
import http2, { type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2'
import { Worker } from 'node:worker_threads'
import { GiB, MiB } from '@orbitkv/base'
import { allKeys, rpc, type WatchCreateRequest } from '@orbitkv/etcd'
import { bytes, FrameReader, frame, type Init, message, repeated } from '@orbitkv/grpc'
import type { Findings } from '../harness/report.ts'
import { alternate, compare, fill, keyOf, type Part, type Server, timeMs } from './servers.ts'

const pingMsMax = 20
/** A WatchResponse whose events are left encoded. */
const Events = message({ events: repeated(bytes(11)) })

async function connect({ url }: Server): Promise<ClientHttp2Session> {
  const session = http2.connect(url, { settings: { initialWindowSize: 4 * MiB } })
  await once(session, 'connect')
  session.setLocalWindowSize(16 * MiB)
  return session
}

function request(session: ClientHttp2Session, path: string): ClientHttp2Stream {
  return session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' })
}

/** Times a workload on both servers, and OrbitKV's PINGs during it. */
async function measure(
  servers: readonly Server[],
  { rounds, ...label }: { part: string; name: string; rounds: number; target?: number },
  run: (server: Server) => Promise<unknown>,
): Promise<Required<Pick<Findings, 'comparisons' | 'limits'>>> {
  const pinger = new Worker(new URL('./pings.ts', import.meta.url), { workerData: servers[0]!.redisPort })
  async function ask(message: 'start' | 'stop'): Promise<number[]> {
    pinger.postMessage(message)
    return (await once(pinger, 'message'))[0]
  }
  try {
    const samples = await alternate(rounds, async (side) => {
      await ask('start')
      return { tookMs: await timeMs(() => run(servers[side]!)), pingsMs: await ask('stop') }
    })
    const pingsMs = Float64Array.from(samples[0]!.flatMap(({ pingsMs }) => pingsMs)).sort()
    const value = pingsMs[Math.floor(0.99 * pingsMs.length)]!
    const tookMs = samples.map((side) => side.map(({ tookMs }) => tookMs))
    return {
      comparisons: [compare({ ...label, unit: 'ms' }, tookMs)],
      limits: [
        { part: label.part, name: `PING p99, ${label.name}`, unit: 'ms', value, bound: pingMsMax, isAtMost: true },
      ],
    }
  } finally {
    await pinger.terminate()
  }
}

/** Opens the watchers on one stream, and resolves once they have received `eventCount` events in total. */
async function watch(server: Server, watchers: Init<WatchCreateRequest>[], eventCount: number): Promise<void> {
  const session = await connect(server)
  const stream = request(session, rpc.watch.path)
  stream.write(Buffer.concat(watchers.map((create_request) => frame(rpc.watch.request, { create_request }))))
  let received = 0
  for await (const { events } of new FrameReader(Events, GiB).read(stream)) {
    received += events.length
    if (received >= eventCount) break
  }
  session.destroy()
  if (received < eventCount) throw new Error(`the watch on ${server.url} ended after ${received} events`)
}

async function putAll(servers: readonly Server[], keys: readonly Buffer[]): Promise<void> {
  for (const { client } of servers) {
    const left = keys.values()
    const write = async (): Promise<void> => {
      for (const key of left) await client.call(rpc.put, { key, value: Buffer.alloc(100) })
    }
    await Promise.all(Array.from({ length: 200 }, write))
  }
}

export const catchUp: Part = async (servers, { quick, rounds = quick ? 1 : 5 }) => {
  const [versions, writes] = quick ? [2000, 10_000] : [15_000, 100_000]
  const hot = Buffer.from('/hot')
  const quiet = Array.from({ length: 500 }, (_, index) => Buffer.from(`/quiet/${index}`))
  await putAll(servers, Array(versions).fill(hot))
  await fill(servers, { to: writes })
  await putAll(servers, quiet)
  const label = { part: 'catch-up', rounds, target: 1 }
  const history = await measure(servers, { ...label, name: `${versions} versions of one key` }, (server) =>
    watch(server, [{ key: hot, start_revision: 2, prev_kv: true }], versions),
  )
  const watchers = quiet.map((key) => ({ key, start_revision: versions + 2 }))
  const resumed = await measure(
    servers,
    { ...label, name: `500 watchers resuming past ${writes} other writes` },
    (server) => watch(server, watchers, watchers.length),
  )
  return {
    settings: { 'catch-up': 'from opening the stream to the last event; the versions come with their previous values' },
    comparisons: [...history.comparisons, ...resumed.comparisons],
    limits: [...history.limits, ...resumed.limits],
  }
}

async function list(server: Server, bytesMin: number): Promise<void> {
  const session = await connect(server)
  let received = 0
  for await (const chunk of request(session, rpc.range.path).end(frame(rpc.range.request, allKeys))) {
    received += chunk.length
  }
  session.destroy()
  if (received < bytesMin) throw new Error(`the range on ${server.url} ended after ${received} bytes`)
}

export const lists: Part = async (servers, { quick, keys = quick ? 10_000 : 100_000, rounds = quick ? 1 : 3 }) => {
  await fill(servers, { to: keys, valueBytes: 1000 })
  const slowestPutsMs = new Map(servers.map((server) => [server, [] as number[]]))
  const name = `four lists of ${keys} keys`
  const { comparisons, limits } = await measure(servers, { part: 'lists', name, rounds }, async (server) => {
    let isListing = true
    const listed = Promise.all(Array.from({ length: 4 }, () => list(server, 1000 * keys))).finally(() => {
      isListing = false
    })
    let slowestMs = 0
    while (isListing) {
      slowestMs = Math.max(slowestMs, await timeMs(() => server.client.call(rpc.put, { key: keyOf(keys) })))
    }
    await listed
    slowestPutsMs.get(server)?.push(slowestMs)
  })
  const puts = [...slowestPutsMs.values()].map((samples) => samples.slice(1))
  return {
    settings: {
      lists: 'values of 1,000 bytes; each list on its own connection, while another client sends sequential puts',
    },
    comparisons: [...comparisons, compare({ part: 'lists', name: 'slowest put during the lists', unit: 'ms' }, puts)],
    limits,
  }
}

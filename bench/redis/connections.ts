/** The server's private memory per idle connection, with ten thousand connections that have each had one reply. */

import net from 'node:net'
import { residentMemory } from '../harness/process-stats.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import type { RunningServer } from './servers.ts'
import type { PartOptions } from './throughput.ts'
import { both, withServers } from './with-servers.ts'

const part = 'connections'
const connections = 10_000
/** Connections opened at once. Must be below the server's listen backlog. */
const connectBatch = 100
const kilobytesMax = 40
/** Time for garbage collection to release the memory allocated while connecting. */
const gcWaitMs = 3000

export async function idleConnections({ note }: PartOptions): Promise<Findings> {
  note(`connections: opening ${connections} idle connections`)
  const each = await withServers(both, { keys: 1000, valueBytes: 100, durable: false }, async (servers) => {
    const found: number[] = []
    for (const server of servers) found.push(await kilobytesOfOne(server))
    return found
  })
  const [ours, theirs] = each as [number, number]
  const name = 'memory per idle connection'
  return joinFindings([
    {
      limits: [
        {
          part,
          name: `${name}, with ${connections} open`,
          unit: 'KB',
          value: ours,
          bound: kilobytesMax,
          isAtMost: true,
        },
      ],
      figures: [{ part, name, unit: 'KB', ours, theirs, other: 'redis' }],
    },
  ])
}

async function kilobytesOfOne({ port, pid }: RunningServer): Promise<number> {
  const before = residentMemory(pid).anonymousBytes
  const sockets: net.Socket[] = []
  try {
    while (sockets.length < connections) {
      sockets.push(...(await Promise.all(Array.from({ length: connectBatch }, () => connect(port)))))
    }
    await new Promise((resolve) => setTimeout(resolve, gcWaitMs))
    return (residentMemory(pid).anonymousBytes - before) / connections / 1000
  } finally {
    for (const socket of sockets) socket.destroy()
  }
}

/** Resolves once the server has answered. */
function connect(port: number): Promise<net.Socket> {
  return new Promise((resolve, reject) => {
    const socket = net.connect({ port, host: '127.0.0.1' })
    socket.on('error', reject)
    socket.once('data', (bytes: Buffer) => {
      if (bytes.toString() === '+PONG\r\n') resolve(socket)
      else reject(new Error(`unexpected reply: ${bytes}`))
    })
    socket.write('PING\r\n')
  })
}

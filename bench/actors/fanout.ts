/** The CPU time that a server spends on one event for 1,000 subscribers, including the call that emits it. Needs Linux. */

import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { actorsOf, connect } from 'orbitkv/client'
import { startServer } from '../../tests/support/orbit.ts'
import type { Limit } from '../harness/report.ts'
import { median } from '../harness/statistics.ts'
import type { Part } from './embedded.ts'
import type { Room } from './room.ts'

const subscribers = 1000
const eventsPerRound = 10
const warmUpRounds = 2

export const fanout: Part = async ({ quick, rounds = quick ? 1 : 5 }, folder) => {
  const plan = { part: 'fanout', unit: 'ms', bound: 10, isAtMost: true }
  if (process.platform !== 'linux') return { limits: [{ ...plan, name: 'CPU per event', why: 'requires /proc' }] }
  const server = await startServer([
    '--data',
    folder,
    '--http-port=0',
    '--actors',
    join(import.meta.dirname, 'room.ts'),
  ])
  const limits: Limit[] = []
  try {
    for (const sockets of [subscribers, 10]) {
      const value = await cpuMsPerEvent(server.listeners.http.url, server.pid, sockets, rounds)
      limits.push({ ...plan, name: `server CPU per event, ${subscribers} subscribers on ${sockets} WebSockets`, value })
    }
  } finally {
    await server.stop()
  }
  const figure = { part: 'fanout', name: limits[0].name, unit: 'ms', other: 'bare socket writes' }
  return { limits, figures: [{ ...figure, ours: limits[0].value!, theirs: await floorMs(rounds) }] }
}

/** The baseline: CPU time for Node and the kernel to write one event to a socket for each subscriber. */
async function floorMs(rounds: number): Promise<number> {
  const server = createServer({ noDelay: true }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const pairs: { reader: Socket; writer: Socket }[] = []
  while (pairs.length < subscribers) {
    const reader = createConnection((server.address() as AddressInfo).port, '127.0.0.1')
    pairs.push({ reader, writer: (await once(server, 'connection'))[0] })
  }
  const bytes = Buffer.alloc(230)
  const timesMs: number[] = []
  for (let count = 0; count < (warmUpRounds + rounds) * eventsPerRound; count++) {
    const before = process.cpuUsage()
    for (const { writer } of pairs) writer.write(bytes)
    const { user, system } = process.cpuUsage(before)
    timesMs.push((user + system) / 1000)
    await Promise.all(pairs.map(({ reader }) => once(reader, 'data')))
  }
  for (const { reader } of pairs) reader.destroy()
  server.close()
  return median(timesMs)
}

async function cpuMsPerEvent(url: string, pid: number, sockets: number, rounds: number): Promise<number> {
  const clients = []
  try {
    while (clients.length < sockets) clients.push(await connect(url, { timeout: 60_000, attemptTimeout: 60_000 }))
    const actors = clients.map((client) => actorsOf(client))
    const room = actors[0].get<typeof Room>('room', `of ${sockets}`)
    const streams = Array.from({ length: subscribers }, (_, index) =>
      actors[index % sockets].subscribe('room', `of ${sockets}`),
    )
    await Promise.all(streams.map(({ ready }) => ready))
    const timesMs: number[] = []
    for (let round = -warmUpRounds; round < rounds; round++) {
      const beforeMs = cpuMsOf(pid)
      for (let count = 0; count < eventsPerRound; count++) {
        await Promise.all([room.post('x'.repeat(100)), ...streams.map((stream) => stream.next())])
      }
      if (round >= 0) timesMs.push((cpuMsOf(pid) - beforeMs) / eventsPerRound)
    }
    return median(timesMs)
  } finally {
    await Promise.all(clients.map((client) => client.close()))
  }
}

/** User and system time of all threads of a process and of its children. */
function cpuMsOf(pid: number | string): number {
  let totalMs = 0
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const read = (name: string): string[] =>
      readFileSync(`/proc/${pid}/task/${thread}/${name}`, 'utf8').match(/\d+/g) ?? []
    totalMs += Number(read('schedstat')[0]) / 1e6
    for (const child of read('children')) totalMs += cpuMsOf(child)
  }
  return totalMs
}

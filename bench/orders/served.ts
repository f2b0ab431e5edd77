/** `orbit serve --orders` on an existing directory, with a Parquet archive, driven over one gRPC stream. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { snakeCase } from '@orbitkv/base'
import { GrpcClient, type Message } from '@orbitkv/grpc'
import { ordersMethods } from '@orbitkv/orders-api'
import type { Command } from 'orbitkv/orders'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { PauseLog } from '../harness/pauses.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { decodeIds, encodeBatch } from './request.ts'
import { batchPlacements, measure, percentile, rules, type Workload } from './workload.ts'

/** A codec that leaves requests and replies encoded. */
const encoded = { decode: (bytes) => bytes } as Message<Uint8Array>

export interface Served {
  readonly recoverySeconds: number
  readonly pauses: PauseLog
  execute(commands: Command[]): Promise<void>
  get(instrument: string, id: number): Promise<unknown>
  round(seconds: number, inFlight: number): Promise<number>
  /** Sends at a fixed rate, and times each batch from when it was due. */
  latencyMs(perSecond: number, seconds: number): Promise<{ p50: number; p99: number; p999: number }>
  /** Resolves to the seconds that it took for the archive to have every finished order. */
  archived(): Promise<number>
  /** The CPU time of all of the server's threads. */
  cpuSeconds(): number
  close(): unknown
}

export async function serve(folder: string, data: string, workload: Workload): Promise<Served> {
  const lines = Object.entries(rules).map(([name, value]) => `${snakeCase(name)} = ${JSON.stringify(value)}`)
  const archive = ['[archive]', `parquet = "${folder}/archive"`, 'interval = "1s"']
  writeFileSync(`${folder}/orders.toml`, ['[instruments."*"]', ...lines, ...archive].join('\n'))
  const flags = [
    `--data=${data}`,
    `--orders=${folder}/orders.toml`,
    '--json',
    '--orders-port=0',
    '--redis-port=0',
    '--metrics-port=0',
  ]
  const main = fileURLToPath(new URL('../../apps/node/src/main.ts', import.meta.url))
  const pauses = new PauseLog(folder)
  const start = performance.now()
  const child = spawn(process.execPath, [...sourceFlags, main, 'serve', ...flags], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, ...pauses.env },
  })
  process.once('exit', () => child.kill('SIGKILL'))
  const [line] = await once(createInterface({ input: child.stdout }), 'line')
  const recoverySeconds = (performance.now() - start) / 1000
  const client = new GrpcClient(JSON.parse(line).orders.url)
  const stream = client.stream({ ...ordersMethods.executeStream, request: encoded, response: encoded })
  const run = async (commands: Command[]): Promise<void> => {
    stream.send(encodeBatch(commands))
    workload.accept(commands, decodeIds((await stream.responses.next()).value))
  }
  return {
    recoverySeconds,
    pauses,
    execute: run,
    get: (instrument, id) => client.call(ordersMethods.getOrder, { instrument, id }),
    round: (seconds, inFlight) => measure(workload, seconds, inFlight, run),
    async latencyMs(perSecond, seconds) {
      const intervalMs = (batchPlacements * 1000) / perSecond
      const latencies: Promise<number>[] = []
      for (let dueMs = performance.now(); latencies.length * intervalMs < seconds * 1000; dueMs += intervalMs) {
        const batch = workload.batch()
        const due = dueMs
        const waitMs = due - performance.now()
        // Yield even when late, so that replies are read.
        await (waitMs > 0 ? sleep(waitMs) : nextTurn())
        latencies.push(run(batch).then(() => performance.now() - due))
      }
      const all = await Promise.all(latencies)
      return { p50: percentile(all, 0.5), p99: percentile(all, 0.99), p999: percentile(all, 0.999) }
    },
    async archived() {
      const start = performance.now()
      for (; ; await sleep(50)) {
        const { instruments } = await client.call(ordersMethods.listInstruments, {})
        if (instruments.every(({ archiveBacklog }) => archiveBacklog === 0)) return (performance.now() - start) / 1000
      }
    },
    cpuSeconds: () => cpuSeconds(child.pid!),
    close() {
      client.close()
      return child.kill() && once(child, 'exit')
    },
  }
}

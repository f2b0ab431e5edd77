/** A process of callers, or of one reader that has nothing to do with them. */

import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { serveSteps } from '../harness/steps.ts'
import { type Call, type Endpoints, kinds } from './kinds.ts'

export interface Load {
  readonly callers: number
  readonly durationMs: number
}

export interface Outcome {
  /** Acknowledged calls, over the time until the last caller has ended. */
  readonly perSecond: number
  readonly errors: Readonly<Record<string, number>>
}

const pauseAfterErrorMs = 100
const callersPerTurn = 512
const readEveryMs = 50
let call: Call
let isReading = false
let slowestRead: Promise<number>

async function load({ callers, durationMs }: Load): Promise<Outcome> {
  const startedMs = performance.now()
  const errors: Record<string, number> = {}
  let count = 0
  async function run(caller: number): Promise<void> {
    while (performance.now() < startedMs + durationMs) {
      try {
        await call(caller)
        count++
      } catch (error) {
        const { code = messageOf(error).slice(0, 60) } = error as { code?: string }
        errors[code] = (errors[code] ?? 0) + 1
        await sleep(pauseAfterErrorMs)
      }
    }
  }
  const running: Promise<void>[] = []
  // Starting all in one turn would keep this process from sending anything for seconds, while the nodes are idle.
  while (running.length < callers) if (running.push(run(running.length)) % callersPerTurn === 0) await nextTurn()
  await Promise.all(running)
  return { perSecond: (1000 * count) / (performance.now() - startedMs), errors }
}

/** Resolves to the time of the slowest get. One that fails counts with the time that it took. */
async function read(url: string): Promise<number> {
  const db = await connect(url)
  let slowestMs = 0
  for (let index = 0; isReading; index++) {
    const startedMs = performance.now()
    await Promise.allSettled([db.get(`other:${index}`)])
    slowestMs = Math.max(slowestMs, performance.now() - startedMs)
    await sleep(readEveryMs)
  }
  await db.close()
  return slowestMs
}

process.on('disconnect', () => process.exit())
serveSteps({
  async connect({ kind, endpoints, callers }: { kind: string; endpoints: Endpoints; callers: number }) {
    call = await kinds[kind].connect(endpoints, callers)
  },
  load,
  startReading(url: string) {
    isReading = true
    slowestRead = read(url)
  },
  stopReading() {
    isReading = false
    return slowestRead
  },
})

/**
 * Compares two in-process workers (`worker-thread.ts`) with one. Each worker receives either only its own keys, as from a
 * slot-aware client, or any key, so that half of the commands are forwarded. Two independent servers show the machine's
 * upper bound.
 */

import { MessageChannel, Worker } from 'node:worker_threads'
import { newRings } from '@orbitkv/redis'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import type { PartOptions } from './throughput.ts'
import type { Routing, Setup } from './worker-thread.ts'

const part = 'workers'
const comparisons = [
  { routing: 'direct', name: 'two workers, each key sent to its worker', target: 1.7 },
  { routing: 'any', name: 'two workers, keys sent to either' },
  { routing: 'apart', name: 'two independent servers' },
] as const

export async function workers({ rounds, note }: PartOptions): Promise<Findings> {
  const samples = new Samples()
  for (let round = 0; round < rounds; round++) {
    note(`workers, round ${round + 1} of ${rounds}`)
    for (const routing of ['one', ...comparisons.map((comparison) => comparison.routing)] as const)
      samples.add(routing, await measure(routing))
  }
  return joinFindings([
    {
      comparisons: comparisons.map(({ routing, ...label }) =>
        samples.compare({
          part,
          unit: 'ops/s',
          lessIsBetter: false,
          other: 'one worker',
          ours: routing,
          theirs: 'one',
          ...label,
        }),
      ),
    },
  ])
}

/** The total commands per second of all workers. */
async function measure(routing: Routing): Promise<number> {
  const workers = routing === 'one' ? 1 : 2
  const rings = newRings(workers)
  const { port1, port2 } = new MessageChannel()
  const threads = Array.from({ length: workers }, (_, worker) => {
    const doorbell = workers === 1 ? undefined : worker === 0 ? port1 : port2
    const setup: Setup = { worker, workers, routing, rings, doorbell }
    return new Worker(new URL('worker-thread.ts', import.meta.url), {
      workerData: setup,
      transferList: doorbell === undefined ? [] : [doorbell],
    })
  })
  const answers = (): Promise<unknown[]> =>
    Promise.all(
      threads.map((thread) => new Promise((resolve, reject) => thread.once('message', resolve).once('error', reject))),
    )
  await answers()
  const figures = answers()
  for (const thread of threads) thread.postMessage('go')
  const perSecond = (await figures) as number[]
  const exits = threads.map((thread) => new Promise((resolve) => thread.once('exit', resolve)))
  for (const thread of threads) thread.postMessage('end')
  await Promise.all(exits)
  return perSecond.reduce((sum, each) => sum + each, 0)
}

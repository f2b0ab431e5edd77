/**
 * Command latency at half of the slower server's peak rate, so that both servers get the same sustainable load. The same
 * clients measure the peak first.
 *
 * The target is on p99, so a round in which other processes took 1% of a core would measure those processes. Such a round is
 * repeated. The report counts the repeated rounds, and the disturbed rounds that were kept.
 */

import { coreSeconds, cpuSeconds } from '../harness/process-stats.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { type ClientLoad, commandsPerSecondOf, type LoadResult, percentiles, runClients } from './clients.ts'
import type { RunningServer } from './servers.ts'
import type { PartOptions } from './throughput.ts'
import { both, inRoundOrder, serverCore, withServers } from './with-servers.ts'

const part = 'latency'
const valueBytes = 100
const peakSeconds = 1
const roundSeconds = 2
/** A round is repeated if other processes took more than this share of either core. */
const othersShareMax = 0.01
/** The maximum number of repeats of one round. */
const repeatsMax = 2
/** At most 1.5 times the other server's latency. */
const p99Target = 0.67

const loads = [1, 16].flatMap((pipeline) => [
  { name: `GET -P ${pipeline}`, pipeline, readPercent: 100 },
  { name: `SET -P ${pipeline}`, pipeline, readPercent: 0 },
])

export async function latency({ keys, rounds, scale, note }: PartOptions): Promise<Findings> {
  const samples = new Samples()
  const rates: string[] = []
  const disturbed = { repeated: 0, kept: 0 }
  const measure = async (server: RunningServer, load: ClientLoad): Promise<LoadResult> => {
    for (let repeats = 0; ; repeats++) {
      const before = coreSeconds(serverCore) - cpuSeconds(server.pid)
      const measured = await runClients(server, load)
      const othersSeconds = coreSeconds(serverCore) - cpuSeconds(server.pid) - before
      if (Math.max(othersSeconds, measured.descheduledSeconds) <= measured.seconds * othersShareMax) return measured
      if (repeats === repeatsMax) {
        disturbed.kept++
        return measured
      }
      disturbed.repeated++
    }
  }
  await withServers(both, { keys, valueBytes, durable: false }, async (servers) => {
    for (const { name, ...kind } of loads) {
      note(`latency, ${name}`)
      const load: ClientLoad = { ...kind, valueBytes, keys, seconds: peakSeconds }
      const peaks: number[] = []
      for (const server of servers) {
        // Warm up the JIT compiler.
        await runClients(server, load)
        peaks.push(commandsPerSecondOf(await runClients(server, load)))
      }
      const commandsPerSecond = Math.round(Math.min(...peaks) / 2)
      rates.push(`${name} ${commandsPerSecond}`)
      for (let round = 0; round < rounds; round++) {
        for (const server of inRoundOrder(servers, round)) {
          const measured = await measure(server, { ...load, commandsPerSecond, seconds: roundSeconds * scale })
          const times = timesOf(measured)
          for (const percentile of percentiles)
            samples.add(`${name} ${percentile} ${server.name}`, times[percentile] ?? Number.NaN)
        }
      }
    }
  })
  return joinFindings([
    {
      settings: {
        'latency, commands a second': rates.join(', '),
        'latency, rounds of which others had more than 1 %': `${disturbed.repeated} repeated and ${disturbed.kept} kept after other processes took over 1% of a core`,
      },
      comparisons: loads.flatMap(({ name }) =>
        percentiles.map((percentile) =>
          samples.compare({
            part,
            name: `${name}, ${percentile}`,
            unit: 'µs',
            lessIsBetter: true,
            other: 'redis',
            ours: `${name} ${percentile} orbit`,
            theirs: `${name} ${percentile} redis`,
            ...(percentile === 'p99' ? { target: p99Target } : {}),
          }),
        ),
      ),
    },
  ])
}

function timesOf({ reads, writes }: LoadResult) {
  return reads.count > 0 ? reads : writes
}

/**
 * The latency tail under sustained overwrites, against Valkey with its append-only file. Neither syncs.
 *
 * A round is long enough to include compaction, checkpoints and AOF rewrites. Each server runs by itself, so that its
 * background work cannot fall into the other's round. Both get the same rate: half of the lower peak.
 */

import { condaProgram } from '../../tools/conda.mjs'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { type ClientLoad, commandsPerSecondOf, percentiles, runClients } from './clients.ts'
import type { RunningServer } from './servers.ts'
import type { PartOptions } from './throughput.ts'
import { both, inRoundOrder, runAlone, withServers } from './with-servers.ts'

const part = 'tail'
const valueBytes = 100
const peakSeconds = 3
const roundSeconds = 5
/** At most 1.5 times the other server's latency. */
const p99Target = 0.67

export async function tail({ keys, rounds, scale, note }: PartOptions): Promise<Findings> {
  const peer = condaProgram('valkey-server')
  if (peer === undefined) return joinFindings([{ settings: { tail: 'skipped: valkey-server is not installed' } }])
  const samples = new Samples()
  const load: ClientLoad = { pipeline: 16, readPercent: 0, valueBytes, keys, seconds: peakSeconds * scale }
  let commandsPerSecond = Number.POSITIVE_INFINITY
  await withServers(both, { keys, valueBytes, durable: false, redisLogs: true, peer }, async (servers) => {
    const measure = (server: RunningServer, changes: Partial<ClientLoad>) =>
      runAlone(servers, server, () => runClients(server, { ...load, ...changes }))
    note('tail: overwrites')
    for (const server of servers) {
      const peak = commandsPerSecondOf(await measure(server, {}))
      commandsPerSecond = Math.min(commandsPerSecond, Math.round(peak / 2))
    }
    for (let round = 0; round < rounds; round++) {
      for (const server of inRoundOrder(servers, round)) {
        const { writes } = await measure(server, { commandsPerSecond, seconds: roundSeconds * scale })
        for (const percentile of percentiles)
          samples.add(`${percentile} ${server.name}`, writes[percentile] ?? Number.NaN)
      }
    }
  })
  const comparisons = percentiles.map((percentile) =>
    samples.compare({
      part,
      name: `SET -P 16, ${percentile}`,
      unit: 'µs',
      lessIsBetter: true,
      other: 'valkey',
      ours: `${percentile} orbit`,
      theirs: `${percentile} redis`,
      ...(percentile === 'p99' ? { target: p99Target } : {}),
    }),
  )
  return joinFindings([{ settings: { 'tail, commands a second': String(commandsPerSecond) }, comparisons }])
}

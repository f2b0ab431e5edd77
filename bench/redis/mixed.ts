/** Latency of 70% reads and 30% synced writes of 1 KiB at 20,000 per second, against Valkey with `appendfsync always`. */

import { condaProgram } from '../../tools/conda.mjs'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { type ClientLoad, runClients } from './clients.ts'
import type { PartOptions } from './throughput.ts'
import { both, inRoundOrder, runAlone, withServers } from './with-servers.ts'

const part = 'mixed'
const roundSeconds = 4
const rows = [
  { kind: 'reads', percentile: 'p50', target: 1 },
  { kind: 'reads', percentile: 'p99', target: 2 },
  { kind: 'writes', percentile: 'p50' },
  { kind: 'writes', percentile: 'p99' },
  ...(['reads', 'writes'] as const).flatMap((kind) =>
    (['p95', 'p99.9'] as const).map((percentile) => ({ kind, percentile })),
  ),
] as const

export async function mixed({ rounds, scale, note }: PartOptions): Promise<Findings> {
  const peer = condaProgram('valkey-server')
  if (peer === undefined) return joinFindings([{ settings: { mixed: 'skipped: valkey-server is not installed' } }])
  const samples = new Samples()
  const contents = { keys: 100_000, valueBytes: 1024 }
  const seconds = roundSeconds * scale
  const load: ClientLoad = { ...contents, pipeline: 1, readPercent: 70, commandsPerSecond: 20_000, seconds }
  await withServers(both, { ...contents, durable: true, peer }, async (servers) => {
    // Round -1 warms up the JIT compiler.
    for (let round = -1; round < rounds; round++) {
      note(round < 0 ? 'mixed: warming up' : `mixed: round ${round + 1} of ${rounds}`)
      for (const server of inRoundOrder(servers, round)) {
        const measured = await runAlone(servers, server, () => runClients(server, load))
        for (const { kind, percentile } of round < 0 ? [] : rows) {
          samples.add(`${kind} ${percentile} ${server.name}`, measured[kind][percentile] ?? Number.NaN)
        }
      }
    }
  })
  const comparisons = rows.map(({ kind, percentile, ...extra }) => {
    const sides = { ours: `${kind} ${percentile} orbit`, theirs: `${kind} ${percentile} redis` }
    const name = `${kind}, ${percentile}`
    return samples.compare({ part, name, unit: 'µs', lessIsBetter: true, other: 'valkey', ...sides, ...extra })
  })
  return joinFindings([{ comparisons }])
}

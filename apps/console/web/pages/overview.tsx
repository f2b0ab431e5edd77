/** Load, latency and the nodes at a glance. */

import { Chart, palette, type Series } from '../components/chart.tsx'
import { Stats } from '../components/parts.tsx'
import { Summary } from '../components/summary.tsx'
import { bytes, count, percent, seconds, sum } from '../format.ts'
import { hasManyNodes, highest, isLarge, type Live, linesOf, type Sample } from '../status.ts'
import { NodeCards } from './cluster.tsx'

export function Overview(live: Live) {
  const { status, samples } = live
  const latest = samples.at(-1)
  const x = samples.map(({ timeMs }) => timeMs)
  const now = (name: 'requests' | 'errors') => latest && sum(Array.from(latest.rates.values(), (rates) => rates[name]))
  const byNode = (name: 'requests' | 'errors' | 'cpu'): Series[] =>
    linesOf(live, ({ rates }, id) => rates.get(id)?.[name], name === 'cpu' ? highest : sum)
  const cpuTitle = hasManyNodes(status) ? 'CPU of the busiest node, of one core' : 'CPU, of one core'
  const latency = (pick: (sample: Sample) => Sample['reads'], kind: string, color: string): Series[] =>
    (['p50', 'p99'] as const).map((name) => ({
      label: `${kind} ${name}`,
      values: samples.map((sample) => pick(sample)[name]),
      isDashed: name === 'p50',
      color,
    }))
  return (
    <>
      {isLarge(status) && <Summary status={status} />}
      <Stats
        items={{
          'Requests per second': count(now('requests')),
          'Read latency, p99': seconds(latest?.reads.p99),
          'Write latency, p99': seconds(latest?.writes.p99),
          'Errors per second': count(now('errors')),
          Connections: count(sum(status.nodes.map(({ activity }) => activity?.connections))),
          'On disk': bytes(sum(status.nodes.map(({ activity }) => activity?.diskBytes))),
        }}
      />
      {!isLarge(status) && <NodeCards {...live} />}
      <div class="columns">
        <Chart title="Requests per second" x={x} series={byNode('requests')} format={count} />
        <Chart
          title="Latency"
          x={x}
          series={[
            ...latency(({ reads }) => reads, 'read', palette[6]),
            ...latency(({ writes }) => writes, 'write', palette[3]),
          ]}
          format={seconds}
          isLogarithmic
        />
        <Chart title={cpuTitle} x={x} series={byNode('cpu')} format={percent} />
        <Chart title="Errors per second" x={x} series={byNode('errors')} format={count} />
      </div>
    </>
  )
}

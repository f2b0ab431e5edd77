/** Where the data is: by prefix, by node and tier, and by shard. */

import { api } from '../api.ts'
import { palette } from '../components/chart.tsx'
import { Bar, Card, Loaded, Stats, Table } from '../components/parts.tsx'
import { bytes, integer, percent, sum } from '../format.ts'
import { type Params, useQuery } from '../hooks.ts'
import { useRecordCount } from '../keyspaces.ts'
import { type MetricSample, total, useMetrics } from '../metrics.ts'
import { DiskUse } from './disk-use.tsx'

interface ShardStats {
  readonly shards: readonly (Record<
    'shard' | 'keys' | 'revision' | 'oldestRevision' | 'diskBytes' | 'indexBytes',
    number
  > & { backend: string })[]
  readonly unavailableShards: readonly number[]
}

const pollMs = 5000
const tiers = [
  { label: 'Hot', tier: 'hot', color: palette[1] },
  { label: 'Warm', tier: 'warm', color: palette[3] },
  { label: 'Cold', tier: 'cold', color: palette[0] },
]

export function Storage({ params }: { params: Params }) {
  const stats = useQuery(() => api<ShardStats>('v1/stats'), [], pollMs)
  const metrics = useMetrics('orbit_index_bytes', 'orbit_storage_', 'orbit_disk_')
  const records = useRecordCount()
  const keys =
    stats.data?.unavailableShards.length === 0 ? sum(stats.data.shards.map((shard) => shard.keys)) : undefined
  return (
    <Loaded query={metrics}>
      {(samples) => (
        <>
          <Stats
            items={{
              Keys: integer(keys),
              'Records in keyspaces': integer(records),
              'Index in memory': bytes(total(samples, 'orbit_index_bytes')),
              ...Object.fromEntries(tiers.map(({ label, tier }) => [label, bytes(tierBytes(samples, { tier }))])),
            }}
          />
          <DiskUse prefix={params.prefix ?? ''} />
          <Tiers samples={samples} />
          <Card title="Size of each shard, counted once">
            <Loaded query={stats}>
              {({ shards, unavailableShards }) => (
                <Table
                  label="Shards"
                  head={['Shard', 'Backend', 'Keys', 'Disk', 'Index', 'Revision', 'Oldest revision']}
                  right={[2, 3, 4, 5, 6]}
                  rows={[
                    ...shards.map((one) => [
                      one.shard,
                      one.backend,
                      integer(one.keys),
                      bytes(one.diskBytes),
                      bytes(one.indexBytes),
                      integer(one.revision),
                      integer(one.oldestRevision),
                    ]),
                    ...unavailableShards.map((shard) => [shard, 'unavailable', '–', '–', '–', '–', '–']),
                  ]}
                />
              )}
            </Loaded>
          </Card>
        </>
      )}
    </Loaded>
  )
}

function Tiers({ samples }: { samples: readonly MetricSample[] }) {
  const nodes = [...new Set(samples.map(({ labels }) => labels.node))]
  const sizesOf = (node: string) => tiers.map(({ tier }) => tierBytes(samples, { node, tier }))
  const largest = Math.max(...nodes.map((node) => sum(sizesOf(node))))
  const rows = nodes.map((node) => {
    const [used = 0, capacity = 0] = ['used', 'total'].map(
      (name) =>
        total(samples, `orbit_disk_${name}_bytes`, { node }) ?? total(samples, `orbit_storage_${name}_bytes`, { node }),
    )
    const parts = sizesOf(node).map((size = 0, i) => ({ ratio: size / largest, color: tiers[i].color }))
    return [
      node,
      <Bar key="bar" parts={parts} />,
      ...sizesOf(node).map((size) => bytes(size)),
      `${percent(used / capacity)} of ${bytes(capacity)}`,
    ]
  })
  const legend = (
    <ul class="legend">
      {tiers.map(({ label, color }) => (
        <li key={label}>
          <i style={{ borderColor: color }} />
          {label}
        </li>
      ))}
    </ul>
  )
  return (
    <Card title="Tiers, by node" aside={legend}>
      <Table
        label="Tiers"
        head={['Node', '', ...tiers.map(({ label }) => label), 'Disk in use']}
        rows={rows}
        right={[2, 3, 4, 5, 6]}
      />
    </Card>
  )
}

/** On a node that reports no tiers, all data is hot. */
function tierBytes(
  samples: readonly MetricSample[],
  { tier, ...node }: { tier: string; node?: string },
): number | undefined {
  const untiered = tier === 'hot' ? total(samples, 'orbit_storage_used_bytes', node) : 0
  return total(samples, 'orbit_storage_tier_bytes', { tier, ...node }) ?? untiered
}

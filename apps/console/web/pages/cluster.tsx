/** Which node leads which shard, how far followers lag, and what has changed. */

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { Chart } from '../components/chart.tsx'
import { Badge, Card, Empty, Facts, Table, toneOf } from '../components/parts.tsx'
import { Summary, stateOf, worstFirst } from '../components/summary.tsx'
import { bytes, dateTime, groupBy, integer, percent, seconds } from '../format.ts'
import { highest, isLarge, type Live, linesOf, type Replica, type Status, shardName } from '../status.ts'

export function Cluster(live: Live) {
  const { status } = live
  if (!status.isCluster) {
    return (
      <>
        <NodeCards {...live} />
        <Empty>
          This server is standalone. <code>orbit demo</code> starts a cluster on this machine.
        </Empty>
      </>
    )
  }
  if (!isLarge(status)) {
    return (
      <>
        <NodeCards {...live} />
        <Card title="Shards">
          <Shards shards={status.shards} />
        </Card>
        <Changes {...live} />
      </>
    )
  }
  return (
    <>
      <Summary status={status} />
      <Changes {...live} />
      <Folded title="Every node, the worst first">
        <NodeCards {...live} status={{ ...status, nodes: worstFirst(status.nodes, stateOf) }} />
      </Folded>
      <Folded title="Every shard, the worst first">
        <Shards shards={worstFirst(status.shards, ({ health }) => health)} />
      </Folded>
    </>
  )
}

/** Its thousands of elements are made only while it is open. */
function Folded({ title, children }: { title: string; children: ComponentChildren }) {
  const [isOpen, setOpen] = useState(false)
  return (
    <details class="card" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{title}</summary>
      {isOpen && children}
    </details>
  )
}

function Shards({ shards }: Pick<Status, 'shards'>) {
  const rows = shards.map(({ id, health, epoch, revision, replicas, problem }) => [
    shardName(id),
    <span key="health">
      <Badge state={health} /> {problem}
    </span>,
    <div key="replicas" class="chips">
      {replicas
        .toSorted((a, b) => a.node.localeCompare(b.node))
        .map((replica) => (
          <span key={replica.node} class={`chip wide ${chipClass(replica)}`}>
            {replica.node} <span>{describe(replica)}</span>
          </span>
        ))}
    </div>,
    integer(epoch),
    integer(revision),
  ])
  const head = ['Shard', 'Health', 'Replicas and their lag', 'Epoch', 'Revision']
  return <Table label="Shards" head={head} rows={rows} right={[3, 4]} />
}

function Changes(live: Live) {
  const { samples, events } = live
  const lag = linesOf(live, ({ lagSeconds }, id) => lagSeconds.get(id), highest)
  return (
    <div class="columns">
      <Chart
        title="Replication lag, by follower"
        x={samples.map(({ timeMs }) => timeMs)}
        series={lag}
        format={seconds}
        height={190}
      />
      <Card title="Events">
        {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
        <div class="events" role="log" aria-label="Events" tabIndex={0}>
          {events.length === 0 && <Empty>Nothing has changed since this tab was opened.</Empty>}
          {events.map(({ timeMs, state, text }) => (
            <p key={timeMs + text}>
              <time class="muted">{dateTime(timeMs)}</time> <i class={`dot ${toneOf(state)}`} /> {text}
            </p>
          ))}
        </div>
      </Card>
    </div>
  )
}

export function NodeCards({ status, samples }: Live) {
  const replicas = status.shards.flatMap(({ id, replicas }) => replicas.map((replica) => ({ id, replica })))
  const heldBy = groupBy(replicas, ({ replica }) => replica.node)
  return (
    <div class="nodes">
      {status.nodes.map(({ id, state, zone, activity, problems = [], warnings = [] }) => (
        <Card key={id} title={id} aside={<Badge state={problems.length > 0 ? 'degraded' : state} />}>
          {problems.map(({ text }) => (
            <p key={text}>
              <i class="dot bad" /> {text}
            </p>
          ))}
          {warnings.map((text) => (
            <p key={text}>
              <i class="dot warn" /> {text}
            </p>
          ))}
          <Facts
            items={{
              CPU: percent(samples.at(-1)?.rates.get(id)?.cpu),
              Memory: bytes(activity?.memoryBytes),
              Disk: bytes(activity?.diskBytes),
              ...(zone !== '' && { Zone: zone }),
            }}
          />
          {status.isCluster && <ShardChips held={heldBy.get(id) ?? []} />}
        </Card>
      ))}
    </div>
  )
}

function ShardChips({ held }: { held: readonly { id: number; replica: Replica }[] }) {
  return (
    <div class="chips">
      {held.map(({ id, replica }) => (
        <span key={id} class={`chip ${chipClass(replica)}`} title={`Shard ${shardName(id)}: ${describe(replica)}`}>
          {shardName(id)}
        </span>
      ))}
      <span class="muted">
        leads {held.filter(({ replica }) => replica.role === 'leader').length} of {held.length} shards
      </span>
    </div>
  )
}

function chipClass({ role, state }: Replica): string {
  return role === 'leader' ? 'leader' : state === 'in-sync' ? 'neutral' : toneOf(state)
}

function describe({ role, state, lagMs = 0, lagBatches, snapshotProgress }: Replica): string {
  if (role === 'leader') return 'leader'
  const details: Readonly<Record<string, string>> = {
    'in-sync': `${lagMs.toFixed(1)} ms`,
    'catching-up': `${integer(lagBatches)} batches behind`,
    snapshot: `copying, ${percent(snapshotProgress ?? 0)}`,
  }
  return `${role === 'learner' ? 'learner, ' : ''}${details[state] ?? state}`
}

/** What the overview and the cluster page begin with on a large cluster: its nodes and shards by state, the worst first. */

import { groupBy, integer } from '../format.ts'
import { type NodeStatus, type Status, shardName } from '../status.ts'
import { Badge, Card, Table, toneOf } from './parts.tsx'

const namesMax = 6
const remarksMax = 5
const tonesByUrgency = ['bad', 'warn', 'neutral', 'good']

export function Summary({ status: { nodes, shards } }: { status: Status }) {
  const inZone = groupBy(nodes, ({ zone }) => zone)
  const nodeGroups = [...groupBy(worstFirst(nodes, stateOf), (node) => `${node.zone} ${stateOf(node)}`).values()]
  const nodeRows = nodeGroups.map((alike) => {
    const [state, { zone }] = [stateOf(alike[0]), alike[0]]
    const share = `${alike.length} of ${inZone.get(zone)!.length}`
    const names = state === 'up' ? '' : namesText(alike.map(({ id }) => id))
    return [<Badge key="state" state={state} />, zone || '–', share, names]
  })
  const byHealth = worstFirst([...groupBy(shards, ({ health }) => health)], ([health]) => health)
  const shardRows = byHealth.map(([health, alike]) => [
    <Badge key="health" state={health} />,
    integer(alike.length),
    health === 'healthy' ? '' : namesText(alike.map(({ id }) => shardName(id))),
  ])
  const problems = nodes.flatMap(({ id, problems = [] }) => problems.map(({ text }) => ({ name: id, text })))
  const warnings = nodes.flatMap(({ id, warnings = [] }) => warnings.map((text) => ({ name: id, text })))
  const ofShards = shards.flatMap(({ id, problem: text }) => (text ? { name: `Shard ${shardName(id)}`, text } : []))
  return (
    <div class="columns">
      <Card title={`${integer(nodes.length)} nodes`}>
        <Table label="Nodes by state" head={['State', 'Zone', 'Nodes', 'Which']} rows={nodeRows} right={[2]} />
        <Remarks tone="bad" remarks={problems} />
        <Remarks tone="warn" remarks={warnings} />
      </Card>
      <Card title={`${integer(shards.length)} shards`}>
        <Table label="Shards by health" head={['Health', 'Shards', 'Which']} rows={shardRows} right={[1]} />
        <Remarks tone="bad" remarks={ofShards} />
      </Card>
    </div>
  )
}

/** Texts that differ only in their numbers, such as addresses and times, are shown once. */
function Remarks({ tone, remarks }: { tone: string; remarks: readonly { name: string; text: string }[] }) {
  const groups = [...groupBy(remarks, ({ text }) => text.replace(/\d+/g, '')).values()]
  const rest = groups.slice(remarksMax).flat()
  const shown = groups.slice(0, remarksMax).map((alike) => ({ alike, text: alike[0].text }))
  if (rest.length > 0) shown.push({ alike: rest, text: 'see the full lists on the cluster page' })
  return shown.map(({ alike, text }) => (
    <p key={text}>
      <i class={`dot ${tone}`} /> {namesText([...new Set(alike.map(({ name }) => name))], 1)}: {text}
    </p>
  ))
}

export function stateOf({ state, problems = [] }: NodeStatus): string {
  return problems.length > 0 ? 'degraded' : state
}

export function worstFirst<Item>(items: readonly Item[], stateOf: (item: Item) => string): Item[] {
  const rank = (item: Item): number => tonesByUrgency.indexOf(toneOf(stateOf(item)))
  return items.toSorted((a, b) => rank(a) - rank(b))
}

function namesText(names: readonly string[], max = namesMax): string {
  const shown = names.slice(0, max).join(', ')
  return names.length > max ? `${shown} and ${integer(names.length - max)} more` : shown
}

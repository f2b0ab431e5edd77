/** The summary with which `orbit cluster status` begins on a large cluster. Each line stands for all that are alike. */

import { type ClusterStatus, healthLevels } from '@orbitkv/cluster'
import { etcdShard } from '@orbitkv/routing'
import { counted, table } from '../../../text.ts'

type NodeStatus = ClusterStatus['nodes'][number]

interface Remark {
  readonly name: string
  readonly text: string
}

const namesMax = 8
const remarksMax = 5

/** The console draws the same line. */
export function isLarge({ nodes, shards }: ClusterStatus): boolean {
  return nodes.length > 16 || shards.length > 64
}

export function summaryLines({ nodes: unsorted, shards, unservedSlots }: ClusterStatus): string[] {
  const nodes = unsorted.toSorted((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }))
  const inZone = Map.groupBy(nodes, ({ zone }) => zone)
  const nodeRows = [...Map.groupBy(nodes, (node) => `${node.zone} ${stateText(node)}`).values()].map((alike) => {
    const [state, { zone }] = [stateText(alike[0]), alike[0]]
    const names = state === 'up' ? '' : namesText(alike.map(({ id }) => id))
    return [`${alike.length} of ${inZone.get(zone)!.length}`, zone || '-', state, names]
  })
  const isUp = ([, , state]: readonly string[]): number => Number(state === 'up')
  nodeRows.sort((a, b) => isUp(a) - isUp(b) || a[1].localeCompare(b[1]))
  const shardRows = healthLevels.toReversed().flatMap((health) => {
    const names = shards.filter((shard) => shard.health === health).map(({ id }) => shardName(id))
    return names.length === 0 ? [] : [[String(names.length), health, health === 'healthy' ? '' : namesText(names)]]
  })
  const slots = unservedSlots.reduce((sum, { first, last }) => sum + last - first + 1, 0)
  const ofShards = shards.flatMap(({ id, problem: text }) => (text === undefined ? [] : { name: shardName(id), text }))
  const problems = nodes.flatMap(({ id, problems }) => problems.map(({ text }) => ({ name: id, text })))
  const warnings = nodes.flatMap(({ id, warnings = [] }) =>
    warnings.map((text) => ({ name: id, text: `warning: ${text}` })),
  )
  return [
    ...table([['NODES', 'ZONE', 'STATE', 'WHICH'], ...nodeRows], [0]),
    '',
    ...table([['SHARDS', 'HEALTH', 'WHICH'], ...shardRows], [0]),
    '',
    ...(slots === 0 ? [] : [`no shard serves ${counted(slots, 'slot')}`]),
    ...remarkLines('shard', ofShards),
    ...remarkLines('node', problems),
    ...remarkLines('node', warnings),
  ]
}

export function stateText({ state, live, lost, problems }: NodeStatus): string {
  const presence = lost ? 'lost' : live ? 'up' : 'down'
  return [presence, state === 'draining' ? state : [], problems.map(({ kind }) => kind)].flat().join(', ')
}

export function shardName(id: number): string {
  return id === etcdShard ? 'etcd' : String(id)
}

/** Texts that differ only in their numbers, such as addresses and times, are shown once. */
function remarkLines(noun: string, remarks: readonly Remark[]): string[] {
  const groups = [...Map.groupBy(remarks, ({ text }) => text.replace(/\d+/g, '')).values()]
  const lines = groups.slice(0, remarksMax).map((alike) => {
    const [{ name, text }] = alike
    const others = new Set(alike.map((remark) => remark.name)).size - 1
    return `${noun} ${name}${others === 0 ? '' : ` and ${others} more`}: ${text}`
  })
  const rest = new Set(groups.slice(remarksMax).flatMap((alike) => alike.map(({ name }) => name)))
  return rest.size === 0 ? lines : [...lines, `the full listing has more on ${noun} ${namesText([...rest])}`]
}

function namesText(names: readonly string[]): string {
  const shown = names.slice(0, namesMax).join(', ')
  return names.length > namesMax ? `${shown} and ${names.length - namesMax} more` : shown
}

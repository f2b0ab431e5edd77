/**
 * The replies of CLUSTER SLOTS, SHARDS, NODES, INFO and MYID.
 *
 * A node may lead some shards and follow others. SLOTS and SHARDS can express that; NODES cannot, and lists every node as a
 * master of the slots that it leads.
 */

import { createHash } from 'node:crypto'
import { slotCount } from '@orbitkv/routing'
import { type ClusterMap, type ClusterNode, leaderOf } from '../core/cluster-map.ts'
import type { Call } from '../core/command.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'

interface SlotRun {
  readonly first: number
  last: number
  /** The nodes that serve these slots, with the master first. */
  readonly nodes: readonly ClusterNode[]
}

export function answerCluster({ reply, server, session }: Call): void {
  const map = server.clusterMap()
  const name = session.lastCommand?.name
  // A partitioned node replies with an error, which sends cluster clients to another node. Its own map would tell them
  // that it serves every slot.
  if (map.isCutOff === true && name !== 'myid')
    throw new CommandError('CLUSTERDOWN this node is cut off from the cluster')
  if (name === 'slots') slots(reply, runsOf(map))
  else if (name === 'shards') shards(reply, runsOf(map))
  else if (name === 'nodes') reply.verbatim(nodes(map))
  else if (name === 'info') reply.verbatim(info(map))
  else reply.bulkText(redisId(map.self))
}

/** Converts a node ID to the 40 hexadecimal digits that Redis clients expect. */
function redisId(id: string): string {
  return /^[0-9a-f]{40}$/.test(id) ? id : createHash('sha1').update(id).digest('hex')
}

function runsOf(map: ClusterMap): SlotRun[] {
  const runs: SlotRun[] = []
  for (const { first, last, shard } of map.slots.ranges) {
    // During an election, report this node as the master: it holds commands until there is a leader.
    const master = leaderOf(map, shard) ?? map.nodes.find(({ id }) => id === map.self)
    if (master === undefined) continue
    const replicas = map.shards.find(({ id }) => id === shard)?.replicas ?? []
    const nodes = [master, ...map.nodes.filter((node) => node !== master && node.isLive && replicas.includes(node.id))]
    const previous = runs.at(-1)
    const continues = previous?.last === first - 1 && previous.nodes.length === nodes.length
    if (continues && nodes.every((node, i) => node === previous.nodes[i])) previous.last = last
    else runs.push({ first, last, nodes })
  }
  return runs
}

function slots(reply: Reply, runs: readonly SlotRun[]): void {
  reply.array(runs.length)
  for (const { first, last, nodes } of runs) {
    reply.array(2 + nodes.length)
    reply.integer(first)
    reply.integer(last)
    for (const { id, address } of nodes) {
      reply.array(4)
      reply.bulkText(address.host)
      reply.integer(address.port)
      reply.bulkText(redisId(id))
      reply.array(0)
    }
  }
}

function shards(reply: Reply, runs: readonly SlotRun[]): void {
  reply.array(runs.length)
  for (const { first, last, nodes } of runs) {
    reply.map(2)
    reply.bulkText('slots')
    reply.array(2)
    reply.integer(first)
    reply.integer(last)
    reply.bulkText('nodes')
    reply.array(nodes.length)
    for (const [i, { id, address }] of nodes.entries()) {
      const fields = Object.entries({
        id: redisId(id),
        port: address.port,
        ip: address.host,
        endpoint: address.host,
        role: i === 0 ? 'master' : 'replica',
        'replication-offset': 0,
        health: 'online',
      })
      reply.map(fields.length)
      for (const [name, value] of fields) {
        reply.bulkText(name)
        if (typeof value === 'number') reply.integer(value)
        else reply.bulkText(value)
      }
    }
  }
}

function nodes(map: ClusterMap): string {
  const runs = runsOf(map)
  const lines = map.nodes.map((node, i) => {
    const { id, address, isLive } = node
    const flags = `${id === map.self ? 'myself,' : ''}master${isLive ? '' : ',fail'}`
    const led = runs.filter((run) => run.nodes[0] === node).map(({ first, last }) => ` ${first}-${last}`)
    const link = isLive ? 'connected' : 'disconnected'
    // There is no cluster bus, so its port is 0.
    return `${redisId(id)} ${address.host}:${address.port}@0 ${flags} - 0 0 ${i + 1} ${link}${led.join('')}\n`
  })
  return lines.join('')
}

function info(map: ClusterMap): string {
  const leaderless = map.slots.ranges.filter(({ shard }) => leaderOf(map, shard) === undefined)
  const slotsFailed = leaderless.reduce((sum, { first, last }) => sum + last - first + 1, 0)
  const lines = {
    cluster_enabled: 1,
    cluster_state: slotsFailed === 0 ? 'ok' : 'fail',
    cluster_slots_assigned: slotCount,
    cluster_slots_ok: slotCount - slotsFailed,
    cluster_slots_pfail: 0,
    cluster_slots_fail: slotsFailed,
    cluster_known_nodes: map.nodes.length,
    cluster_size: new Set(runsOf(map).map((run) => run.nodes[0])).size,
    cluster_current_epoch: map.shards.reduce((sum, { epoch }) => sum + epoch, map.nodes.length),
    cluster_my_epoch: map.nodes.findIndex(({ id }) => id === map.self) + 1,
    cluster_stats_messages_sent: 0,
    cluster_stats_messages_received: 0,
    total_cluster_links_buffer_limit_exceeded: 0,
  }
  return Object.entries(lines)
    .map(([name, value]) => `${name}:${value}\r\n`)
    .join('')
}

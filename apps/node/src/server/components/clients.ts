/** Lists and closes the client connections of every protocol, worker and node, and reports the metrics of their table. */

import { bytesOf, type ClientEntry, type ClientProtocol, type ClientTable, clientProtocols } from '@orbitkv/access'
import { counter, type Family, gauge, nodeGauge, samplesBy } from '@orbitkv/metrics'
import { accessRegistry } from '../access.ts'
import type { Component, WorkerContext } from '../component.ts'
import { type Gathered, onEveryWorker, ownNodeId } from '../console/every-node.ts'
import { turnedAwayFamily } from '../metrics.ts'
import type { PeerPorts } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

/** A connection must match every field that is given. */
export interface ClientFilter {
  readonly node?: string | undefined
  readonly id?: number | undefined
  readonly user?: string | undefined
  readonly protocol?: ClientProtocol | undefined
  /** A host, or a host and port. */
  readonly address?: string | undefined
}

export interface ClientQuery extends ClientFilter {
  readonly limit: number
  /** Closes the matching connections, except the one that asks. */
  readonly kill?: { readonly byNode: string; readonly byId: number | undefined }
}

export interface ClientRow {
  readonly node: string
  readonly id: number
  readonly protocol: ClientProtocol
  readonly user: string | undefined
  readonly address: string
  readonly ageMs: number
  readonly bufferedBytes: number
}

interface Matches {
  readonly count: number
  /** At most `limit` of them: those that buffer most, and then the oldest. */
  readonly clients: ClientRow[]
}

export interface NodeClients {
  find(query: ClientQuery): Promise<Gathered<Matches>>
}

/** Holds the worker's access to the clients of all nodes once it has started. Get it with `worker.shared(clientsHandle)`. */
export function clientsHandle(): Partial<NodeClients> {
  return {}
}

export function start(worker: WorkerContext, ports: PeerPorts): Component {
  const table = worker.shared(accessRegistry).clients
  const inWorker = (query: ClientQuery): Matches => findIn(table, ownNodeId(worker), query)
  const inCluster = onEveryWorker(worker, ports, 'clients', inWorker, merge)
  worker.shared(clientsHandle).find = async (query) => {
    const found = await inCluster(query)
    return { ...found, unreachableNodes: found.unreachableNodes.filter((id) => id === (query.node ?? id)) }
  }
  return { metrics: () => familiesOf(table) }
}

function findIn(table: ClientTable, node: string, query: ClientQuery): Matches {
  const { kill } = query
  const isAsker = ({ id }: ClientEntry): boolean => kill?.byNode === node && kill.byId === id
  const found = [...table.entries].filter((client) => matches(client, node, query) && !isAsker(client))
  const nowMs = table.clock.now()
  const listed = found.sort((a, b) => b.bufferedBytes - a.bufferedBytes || a.id - b.id).slice(0, query.limit)
  const clients = listed.map((client) => {
    const { id, protocol, openedMs, bufferedBytes } = client
    const ageMs = Math.max(0, Math.round(nowMs - openedMs))
    return { node, id, protocol, user: userOf(client), address: addressOf(client), ageMs, bufferedBytes }
  })
  if (kill !== undefined) for (const client of found) client.kill()
  return { count: found.length, clients }
}

function matches(client: ClientEntry, ownNode: string, { node, id, user, protocol, address }: ClientFilter): boolean {
  if (ownNode !== (node ?? ownNode) || client.id !== (id ?? client.id)) return false
  if (client.protocol !== (protocol ?? client.protocol) || (user !== undefined && user !== userOf(client))) return false
  return address === undefined || address === hostOf(client) || address === addressOf(client)
}

function userOf({ user }: ClientEntry): string | undefined {
  return user === undefined ? undefined : Buffer.from(bytesOf(user)).toString()
}

function hostOf({ remote }: ClientEntry): string {
  return remote.host.replace(/^::ffff:(?=\d+\.)/, '')
}

function addressOf(client: ClientEntry): string {
  const host = hostOf(client)
  return `${host.includes(':') ? `[${host}]` : host}:${client.remote.port}`
}

function merge(parts: readonly Matches[], { limit }: ClientQuery): Matches {
  const all = parts.flatMap(({ clients }) => clients)
  const clients = all.sort((a, b) => b.bufferedBytes - a.bufferedBytes || b.ageMs - a.ageMs).slice(0, limit)
  return { count: parts.reduce((sum, { count }) => sum + count, 0), clients }
}

function familiesOf(table: ClientTable): Family[] {
  return [
    nodeGauge(
      'orbit_client_connections',
      'Open client connections, by protocol.',
      clientProtocols.map((protocol) => ({ labels: { protocol }, value: table.count(protocol) })),
    ),
    gauge(
      'orbit_client_buffer_bytes',
      'Bytes of unsent replies and incomplete requests, of all protocols.',
      table.bufferedBytes,
    ),
    gauge(
      'orbit_replies_waiting',
      'Scans and other listings that wait for memory for their replies.',
      table.room.waiterCount,
    ),
    counter(
      'orbit_clients_dropped_total',
      'Connections closed for the budget of buffers, and logins refused by the limit for a user.',
      samplesBy('reason', table.dropped),
    ),
    turnedAwayFamily(table.turnedAway),
  ]
}

/**
 * Counts the calls that an etcd listener serves. The etcd `/metrics` endpoint reports the counts under etcd's metric
 * names, and the node's own endpoint reports them under OrbitKV's.
 */

import { type CallObserver, isServerStatus, type Route, status } from '@orbitkv/grpc'
import {
  counter,
  Durations,
  type Family,
  gauge,
  histogram,
  histogramOf,
  mergeFamilies,
  type Sample,
  samplesBy,
} from '@orbitkv/metrics'
import type { Clock } from '@orbitkv/runtime'
import { apiVersion } from '../shard/maintenance.ts'
import { rpc } from '../wire/methods.ts'
import type { Backend } from './backend.ts'

interface MethodTotals {
  readonly labels: Readonly<Record<'grpc_type' | 'grpc_service' | 'grpc_method', string>>
  started: number
  readonly endedByStatus: Map<number, number>
  /** Present for unary calls. */
  readonly durations: Durations | undefined
}

/** The names of the statuses as grpc-go spells them, indexed by code. */
const statusNames = Object.keys(status).map(
  (name) => ({ ok: 'OK', cancelled: 'Canceled' })[name] ?? name.replace(/^./, (first) => first.toUpperCase()),
)
const bidiPaths = [rpc.watch.path, rpc.leaseKeepAlive.path]

export class EtcdMetrics {
  readonly #clock: Clock
  readonly #byPath = new Map<string, MethodTotals>()
  readonly #otherListeners: () => Promise<Family[][]>
  #receivedBytes = 0
  #sentBytes = 0

  /** `otherListeners` returns the `listenerFamilies` of the listeners that share this one's port. */
  constructor(clock: Clock, otherListeners: () => Promise<Family[][]> = async () => []) {
    this.#clock = clock
    this.#otherListeners = otherListeners
  }

  /** Starts measuring a call. `onTraffic` is called with the size of the data received and sent. */
  observe(route: Route, onTraffic: (bytes: number, isRequest: boolean) => void): CallObserver {
    const totals = this.#byPath.get(route.method.path) ?? this.#add(route)
    const startedMs = this.#clock.monotonic()
    totals.started++
    return {
      received: (bytes) => {
        this.#receivedBytes += bytes
        onTraffic(bytes, true)
      },
      sent: (bytes) => {
        this.#sentBytes += bytes
        onTraffic(bytes, false)
      },
      ended: (code) => {
        totals.endedByStatus.set(code, (totals.endedByStatus.get(code) ?? 0) + 1)
        totals.durations?.add(1000 * (this.#clock.monotonic() - startedMs))
      },
    }
  }

  /** Returns the metrics for the node's endpoint, where they are added to the Redis metrics of the same names. */
  nodeFamilies(): Family[] {
    const samples = (count: (totals: MethodTotals) => number): Sample[] =>
      this.#samples((totals) => [{ labels: { command: `etcd|${totals.labels.grpc_method}` }, value: count(totals) }])
    const endedWith = (isWanted: (code: number) => boolean): Sample[] =>
      samples(({ endedByStatus }) =>
        [...endedByStatus].reduce((sum, [code, count]) => (isWanted(code) ? sum + count : sum), 0),
      )
    return [
      counter(
        'orbit_operations_total',
        'Requests by name.',
        samples(({ started }) => started),
      ),
      counter(
        'orbit_operation_failures_total',
        'Failed requests by name.',
        endedWith((code) => code > status.cancelled),
      ),
      counter('orbit_operation_faults_total', 'Faults by name.', endedWith(isServerStatus)),
      counter('orbit_received_bytes_total', 'Bytes received from clients.', this.#receivedBytes),
      counter('orbit_sent_bytes_total', 'Bytes sent to clients.', this.#sentBytes),
    ]
  }

  /** Returns the metrics for etcd's `/metrics`. The store's metrics are omitted if no replica answers. */
  async etcdFamilies(backend: Backend): Promise<Family[]> {
    const { members } = backend
    const replica = await backend.callReplica('metrics', {}, 'server').catch(() => {})
    const { user, system } = process.cpuUsage()
    return [
      gauge(
        'etcd_server_version',
        'The version of etcd whose API is served.',
        samplesBy('server_version', { [apiVersion]: 1 }),
      ),
      gauge('etcd_server_has_leader', 'Whether this node hears a leader of the shard.', Number(members.hasLeader)),
      gauge('etcd_server_is_leader', 'Whether this node leads the shard.', Number(members.isLeader)),
      counter('etcd_server_leader_changes_seen_total', 'Leaders that this node has seen.', members.leaderChanges),
      gauge('process_resident_memory_bytes', 'Resident memory, with mapped files.', process.memoryUsage.rss()),
      counter('process_cpu_seconds_total', 'Processor time of this process.', (user + system) / 1e6),
      ...mergeFamilies([this.listenerFamilies(), ...(await this.#otherListeners())]),
      ...(replica?.families ?? []),
    ]
  }

  /** Returns this listener's part of the counts in etcd's `/metrics`. */
  listenerFamilies(): Family[] {
    const started = this.#samples(({ labels, started }) => [{ labels, value: started }])
    const handled = this.#samples(({ labels, endedByStatus }) =>
      Array.from(endedByStatus, ([code, value]) => ({ labels: { ...labels, grpc_code: statusNames[code]! }, value })),
    )
    const durations = this.#samples(({ labels, durations }) => (durations ? histogramOf(durations, labels) : []))
    return [
      counter('etcd_network_client_grpc_received_bytes_total', 'Bytes of requests.', this.#receivedBytes),
      counter('etcd_network_client_grpc_sent_bytes_total', 'Bytes of responses.', this.#sentBytes),
      counter('grpc_server_started_total', 'Calls that have started.', started),
      counter('grpc_server_handled_total', 'Calls that have ended.', handled),
      histogram('grpc_server_handling_seconds', 'Time of unary calls.', durations),
    ]
  }

  #samples(samplesOf: (totals: MethodTotals) => Sample[]): Sample[] {
    return [...this.#byPath.values()].flatMap(samplesOf)
  }

  #add({ kind, method: { path } }: Route): MethodTotals {
    const [, grpc_service = '', grpc_method = ''] = path.split('/')
    const grpc_type = kind === 'unary' ? kind : bidiPaths.includes(path) ? 'bidi_stream' : 'server_stream'
    const totals: MethodTotals = {
      labels: { grpc_type, grpc_service, grpc_method },
      started: 0,
      // etcd's dashboard subtracts ended streams from started ones, so both series must exist from the start.
      endedByStatus: new Map([[status.ok, 0]]),
      durations: kind === 'unary' ? new Durations() : undefined,
    }
    this.#byPath.set(path, totals)
    return totals
  }
}

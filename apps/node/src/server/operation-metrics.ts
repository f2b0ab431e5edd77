/**
 * Adds the requests of the other protocols to the series that Redis reports, so that one query covers them all.
 *
 * Invariant: each operation of a batch counts, and has the latency of its batch.
 */

import type { RequestRecord } from '@orbitkv/access'
import { counter, Durations, type Family, histogram, histogramOf, type Sample } from '@orbitkv/metrics'

/** The probes and the console poll these routes, which is no load of an application. */
const monitoringRoutes = /^(live|ready|status|metrics|stats|console.*)$/
const pointReads = new Set(['get', 'packedRead', 'batch', 'getOrder', 'getOrderByClientId', 'GetOrder', 'Range'])
/** These run the application's code, whose time is no write latency. */
const actorCalls = /^callActor$|ActorCall$|^connectToActor$|Webhook/

interface Totals {
  operations: number
  failures: number
  faults: number
}

/** Get a worker's instance with `worker.shared(operationMetrics)`. */
export function operationMetrics(): OperationMetrics {
  return new OperationMetrics()
}

class OperationMetrics {
  readonly #byProtocol = { http: new Map<string, Totals>(), orders: new Map<string, Totals>() }
  readonly #writes = new Durations()
  readonly #reads = new Durations()

  /** Counts an HTTP reply. A request that was refused before its handler ran has no record. */
  replied(route: string, status: number, record: RequestRecord | undefined): void {
    if (!monitoringRoutes.test(route)) this.#count('http', route, status, record)
  }

  /** Times a request. The HTTP and etcd listeners count theirs, including those that they refuse. */
  readonly served = (record: RequestRecord): void => {
    const { protocol, operation, operationCount, keys, durationMs, committingMs } = record
    if (protocol === 'orders') this.#count(protocol, operation, record.status, record)
    if (record.isWrite) {
      const ms = actorCalls.test(operation) ? committingMs : durationMs
      if (ms > 0) this.#writes.add(1000 * ms, operationCount)
    } else if (pointReads.has(operation) && (keys?.isPrefix ?? keys?.rangeEnd) === undefined) {
      this.#reads.add(1000 * durationMs, operationCount)
    }
  }

  families(): Family[] {
    const samples = (field: keyof Totals): Sample[] =>
      Object.entries(this.#byProtocol).flatMap(([protocol, byName]) =>
        Array.from(byName, ([name, totals]) => ({ labels: { command: `${protocol}|${name}` }, value: totals[field] })),
      )
    return [
      counter(
        'orbit_operations_total',
        'Operations of every protocol: a Redis command, or PROTOCOL|NAME. Each operation of a batch counts.',
        samples('operations'),
      ),
      counter('orbit_operation_failures_total', 'Operations that returned an error.', samples('failures')),
      counter(
        'orbit_operation_faults_total',
        "Operations of HTTP and gRPC that failed through the server's fault, as with a status of 5xx.",
        samples('faults'),
      ),
      histogram(
        'orbit_write_duration_seconds',
        "Write latency of every protocol, from receipt until the commit. Of an actor's call, only the commit counts.",
        histogramOf(this.#writes),
      ),
      histogram('orbit_read_duration_seconds', 'Latency of point reads over HTTP and gRPC.', histogramOf(this.#reads)),
    ]
  }

  #count(protocol: 'http' | 'orders', name: string, status: number, record: RequestRecord | undefined): void {
    const { operationCount = 1, faultCount = 0 } = record ?? {}
    const totals = this.#byProtocol[protocol].get(name) ?? { operations: 0, failures: 0, faults: 0 }
    this.#byProtocol[protocol].set(name, totals)
    totals.operations += operationCount
    totals.failures += status >= 400 && status !== 404 ? operationCount : faultCount
    totals.faults += status >= 500 ? operationCount : faultCount
  }
}

/** The metrics of the HTTP API. */

import { counter, Durations, type Family, gauge, histogram, histogramOf } from '@orbitkv/metrics'

export class HttpMetrics {
  readonly #byRoute = new Map<string, { durations: Durations; countByStatus: Map<number, number> }>()

  record(route: string, status: number, durationMs: number): void {
    let totals = this.#byRoute.get(route)
    if (totals === undefined) {
      totals = { durations: new Durations(), countByStatus: new Map() }
      this.#byRoute.set(route, totals)
    }
    totals.durations.add(durationMs * 1000)
    totals.countByStatus.set(status, (totals.countByStatus.get(status) ?? 0) + 1)
  }

  families(connections: number): Family[] {
    const routes = [...this.#byRoute]
    return [
      gauge('orbit_http_connections', 'Open HTTP connections.', connections),
      counter(
        'orbit_http_requests_total',
        'HTTP requests by route and status.',
        routes.flatMap(([route, { countByStatus }]) =>
          Array.from(countByStatus, ([status, value]) => ({ labels: { route, status: String(status) }, value })),
        ),
      ),
      histogram(
        'orbit_http_request_duration_seconds',
        "Time from receiving a request's headers to sending the reply's headers.",
        routes.flatMap(([route, { durations }]) => histogramOf(durations, { route })),
      ),
    ]
  }
}

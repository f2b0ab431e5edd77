/** Verifies a running server's stores on request, and exports the number of damaged stores. */

import { randomUUID } from 'node:crypto'
import type { VerifyReport } from '@orbitkv/engine'
import { gauge } from '@orbitkv/metrics'
import { serviceShardMin } from '@orbitkv/routing'
import type { Service, Shard } from '@orbitkv/shard'
import type { Component, WorkerContext } from '../component.ts'
import { jobs } from '../jobs.ts'

const pollMs = 1000
const requestsKeptMax = 16

export function start(worker: WorkerContext): Component {
  const { config, host, serviceShards } = worker
  host.register({ name: serviceName(0), start: verifyService })
  for (const { id } of serviceShards) host.register({ name: serviceName(id), shard: id, start: verifyService })
  worker.shared(jobs).verify = async () => ({
    path: config.get('persistence.mmap.data_dir'),
    reports: await verifyAll(worker),
  })
  return {
    metrics: () => [
      gauge(
        'orbit_store_damaged',
        'Stores in which corruption was found on open, by a read, by the scrub or by a verification.',
        host.shards.filter(({ store }) => store.health.status === 'damaged').length,
      ),
    ],
  }
}

function serviceName(shard: number): string {
  return shard < serviceShardMin ? 'verify' : `verify/${shard}`
}

/**
 * The service that verifies one store. A verification can take longer than an RPC timeout, so the caller polls with the
 * same request id until there is a report.
 */
function verifyService({ store, clock }: Shard): Service<string> {
  const reports = new Map<string, Promise<VerifyReport>>()
  return {
    call(id) {
      const report = reports.get(id) ?? store.verify()
      reports.set(id, report)
      if (reports.size > requestsKeptMax) reports.delete(reports.keys().next().value!)
      return Promise.race([report, clock.sleep(pollMs)])
    },
  }
}

/** Verifies one store at a time, to leave disk bandwidth for clients. */
async function verifyAll({ router, serviceShards, layout }: WorkerContext): Promise<VerifyReport[]> {
  const request = randomUUID()
  const reports: VerifyReport[] = []
  for (const shard of [...router.slots.shards, ...serviceShards.map(({ id }) => id)]) {
    let report: VerifyReport | undefined
    while (report === undefined) {
      const reply = await router.call<VerifyReport | undefined>(shard, serviceName(shard), request, {
        idempotent: true,
      })
      report = reply.value
    }
    const followers = layout.kind === 'cluster' ? ['the followers of each shard; run `orbit cluster verify`'] : []
    reports.push({ ...report, unchecked: [...(report.unchecked ?? []), ...followers] })
  }
  return reports
}

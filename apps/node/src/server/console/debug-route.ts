/** The route behind `orbit debug bundle`. It needs the rights of CONFIG GET and INFO. */

import { availableParallelism, release } from 'node:os'
import { second } from '@orbitkv/base'
import { fields, httpErrors, type Route, route } from '@orbitkv/http'
import { writeMetrics } from '@orbitkv/metrics'
import { memoryBytes } from '@orbitkv/runtime'
import * as v from 'valibot'
import { configToml } from '../../config/to-toml.ts'
import { version } from '../../version.ts'
import type { WorkerContext } from '../component.ts'
import { profilesHandle } from '../components/diagnostics.ts'

export function debugRoute(worker: WorkerContext): Route {
  return route({
    method: 'POST',
    path: '/v1/debug/bundle',
    name: 'debugBundle',
    summary: "Get this node's versions, settings without secrets, metrics and a CPU profile of each worker",
    isAudited: true,
    body: v.strictObject({ seconds: fields.integer(0, 60) }),
    reply: v.object({ files: v.record(v.string(), v.string()) }),
    async handle({ caller, body }) {
      caller.authorize('config|get')
      caller.authorize('info')
      const answers = body.seconds === 0 ? [] : await worker.shared(profilesHandle).take!(body.seconds * second)
      const profiles = answers.filter((one) => one !== undefined)
      if (profiles.length < answers.length) throw httpErrors.unavailable({ reason: 'another profile is being taken' })
      const versions = {
        orbit: version,
        ...process.versions,
        system: `${process.platform} ${release()} ${process.arch}`,
        processors: availableParallelism(),
        memoryBytes: memoryBytes(),
        disk: worker.disk.kind,
      }
      const files = {
        'versions.json': JSON.stringify(versions, undefined, 2),
        'settings.toml': configToml(worker.config),
        'metrics.txt': writeMetrics(await worker.nodeMetrics()),
        ...Object.fromEntries(profiles.map((one) => [`worker-${one.worker}.cpuprofile`, JSON.stringify(one.profile)])),
      }
      return { json: { files } }
    },
  })
}

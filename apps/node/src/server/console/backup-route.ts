/** `orbit backup --url` over HTTP. */

import { httpErrors, type Route, route } from '@orbitkv/http'
import * as v from 'valibot'
import type { WorkerContext } from '../component.ts'
import { jobs } from '../jobs.ts'

const storeSchema = v.object({ directory: v.string(), kind: v.string(), revision: v.number(), bytesCopied: v.number() })

export function backupRoute(worker: WorkerContext): Route {
  let isRunning = false
  return route({
    method: 'POST',
    path: '/v1/backups',
    name: 'backUp',
    summary: 'Back up every shard to backup.target, and wait for the result',
    isAudited: true,
    body: v.strictObject({ full: v.optional(v.boolean(), false) }),
    reply: v.object({ stores: v.array(storeSchema) }),
    async handle({ caller, body }) {
      caller.authorize('orbit.backup')
      const { backUp } = worker.shared(jobs)
      if (backUp === undefined) throw httpErrors.bad_request({ problem: 'backups are off; set backup.target' })
      if (isRunning) throw httpErrors.unavailable({ reason: 'a requested backup is already running' })
      isRunning = true
      try {
        const stores = (await backUp(body.full ? 'full' : 'incremental')).stores.map(
          ({ directory, manifest: { kind, end, bytesCopied } }) => ({
            directory,
            kind,
            revision: end.revision,
            bytesCopied,
          }),
        )
        return { json: { stores } }
      } finally {
        isRunning = false
      }
    },
  })
}

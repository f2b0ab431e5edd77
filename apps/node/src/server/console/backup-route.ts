/** `orbit backup --url` and `orbit backup list` over HTTP. */

import { httpErrors, type Route, route } from '@orbitkv/http'
import * as v from 'valibot'
import type { WorkerContext } from '../component.ts'
import { jobs } from '../jobs.ts'

const storeSchema = v.object({ directory: v.string(), kind: v.string(), revision: v.number(), bytesCopied: v.number() })

/** The list reads this many of the newest full and incremental backups, divided among the stores, and at least two of each. */
const listedMax = 60

export function backupListRoute(worker: WorkerContext): Route {
  const backup = v.object({ ...storeSchema.entries, finishedAt: v.number(), bytesTotal: v.number() })
  return route({
    method: 'GET',
    path: '/v1/backups',
    name: 'listBackups',
    summary: 'List the newest full and incremental backups in backup.target, and its owner',
    reply: v.object({
      id: v.pipe(v.string(), v.description('The id of this store or cluster')),
      owner: v.optional(v.string()),
      backups: v.array(backup),
      hasOlder: v.boolean(),
      unreadable: v.number(),
    }),
    async handle({ caller }) {
      caller.authorize('info')
      const { backupTarget } = worker.shared(jobs)
      if (backupTarget === undefined) throw backupsOff()
      const { mayBeComplete, isComplete } = await import('@orbitkv/backup')
      const { listSets } = await import('@orbitkv/restore')
      const { target, id } = await backupTarget()
      const [record, sets] = await Promise.all([target.ownership.read(), listSets(target)])
      const members = sets.find((set) => set.id === id)?.members ?? []
      const each = Math.max(2, Math.floor(listedMax / members.length))
      const json = {
        id,
        owner: record?.owner,
        backups: [] as v.InferInput<typeof backup>[],
        hasOlder: false,
        unreadable: 0,
      }
      for (const { directory, storeId } of members) {
        const vault = target.at(directory)
        const keys = (await vault.manifestKeys(storeId)).filter(mayBeComplete)
        const { manifests, unreadable } = await vault.history(storeId, keys.slice(-each))
        for (const { kind, end, finishedAt, bytesCopied, bytesTotal } of manifests.filter(isComplete))
          json.backups.push({ directory, kind, revision: end.revision, finishedAt, bytesCopied, bytesTotal })
        json.hasOlder ||= keys.length > each
        json.unreadable += unreadable.length
      }
      json.backups.sort((a, b) => b.finishedAt - a.finishedAt)
      return { json }
    },
  })
}

function backupsOff(): Error {
  return httpErrors.bad_request({ problem: 'backups are off; set backup.target' })
}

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
      if (backUp === undefined) throw backupsOff()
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

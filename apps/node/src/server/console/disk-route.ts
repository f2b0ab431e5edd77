/** The route that adds up the disk use of every shard by prefix, and hides the names that the caller may not list and read. */

import { bytesOf, textOf } from '@orbitkv/access'
import { type ApiRequest, fields, type Route, route } from '@orbitkv/http'
import { etcdShard } from '@orbitkv/routing'
import * as v from 'valibot'
import type { WorkerContext } from '../component.ts'
import { serviceOf } from '../components/disk-use.ts'
import { mergeFiles } from '../disk-use/files.ts'
import { type Group, type SurveyReply, surveyMsMax } from '../disk-use/survey.ts'

/** The shards share this budget of records, but each gets the minimum. */
const records = { total: 8192, perShardMin: 64 }
/** Repeated requests find every key's name, as SCAN does, and the size of its value. */
const rights = ['scan', 'get']
const limitDefault = 20
const limitMax = 1000
const reply = v.object({
  prefixes: v.array(
    v.object({
      kind: v.string(),
      prefix: v.union([v.string(), v.object({ base64: v.string() })]),
      ...v.entriesFromList(['bytes', 'records'], fields.integer()),
    }),
  ),
  ...v.entriesFromList(['otherBytes', 'hiddenBytes', 'liveBytes', 'diskBytes'], fields.integer()),
  files: v.optional(v.array(v.object({ kind: v.string(), count: fields.integer(), bytes: fields.integer() }))),
  isEstimate: v.boolean(),
  unavailableShards: v.array(fields.integer()),
})
export type DiskUse = v.InferOutput<typeof reply>

export function diskRoute({ router, config }: WorkerContext): Route {
  return route({
    method: 'POST',
    path: '/v1/disk',
    name: 'diskUse',
    summary: 'Estimate the size of the live data by prefix, in every shard',
    body: v.strictObject({ prefix: v.optional(fields.bytes), limit: v.optional(fields.integer(1, limitMax)) }),
    reply,
    async handle({ caller, body: { prefix = new Uint8Array(0), limit = limitDefault } }) {
      caller.authorize('info')
      // The size of a chosen prefix would reveal whether its keys exist.
      if (prefix.length > 0) for (const right of rights) caller.authorizePrefix(right, prefix)
      const hasEtcd = config.get('etcd.port') >= 0 && (prefix.length === 0 || caller.mayDoAll)
      const shards = [...router.slots.shards, ...(hasEtcd ? [etcdShard] : [])]
      const recordsMax = Math.max(records.perShardMin, Math.floor(records.total / shards.length))
      const request = { prefix: textOf(prefix), recordsMax }
      const options = { idempotent: true, timeoutMs: 3 * surveyMsMax }
      const results = await Promise.allSettled(
        shards.map((shard) => router.call<SurveyReply>(shard, serviceOf(shard), request, options)),
      )
      const surveys = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value.value] : []))
      const unavailableShards = shards.filter((_, index) => results[index].status === 'rejected')
      return { json: { ...summarize(surveys, caller, limit), unavailableShards } }
    },
  })
}

function summarize(
  surveys: SurveyReply[],
  caller: ApiRequest['caller'],
  limit: number,
): Omit<DiskUse, 'unavailableShards'> {
  const groups = merge(surveys.flatMap((survey) => survey.groups))
  const maySee = (name: string): boolean =>
    rights.every((right) => caller.mayRead(right, bytesOf(name), /[:/]$/.test(name)))
  // The etcd API has users of its own, so only an administrator sees its names here.
  const visible = groups.filter(({ kind, name }) => (kind === 'etcd' ? caller.mayDoAll : name === '' || maySee(name)))
  // A single sample says nothing about the size of its own group.
  const listed = visible.filter(({ reads, records }) => reads > 1 || records === 1).slice(0, limit)
  const [liveBytes, visibleBytes, listedBytes] = [groups, visible, listed].map((some) =>
    some.reduce((sum, { bytes }) => sum + Math.round(bytes), 0),
  )
  return {
    prefixes: listed.map(({ kind, name, bytes, records }) => {
      return { kind, prefix: fields.toJsonBytes(bytesOf(name)), bytes: Math.round(bytes), records: Math.round(records) }
    }),
    otherBytes: visibleBytes - listedBytes,
    hiddenBytes: liveBytes - visibleBytes,
    liveBytes,
    diskBytes: surveys.reduce((sum, { diskBytes }) => sum + diskBytes, 0),
    files: surveys.every(({ files }) => files) ? mergeFiles(surveys.flatMap(({ files = [] }) => files)) : [],
    isEstimate: surveys.some(({ isEstimate }) => isEstimate),
  }
}

/** Returns one group for each kind and name, the largest first. */
function merge(groups: readonly Group[]): Group[] {
  const byName = Map.groupBy(groups, ({ kind, name }) => `${kind} ${name}`)
  const merged = Array.from(byName.values(), (parts) =>
    parts.reduce((a, b) => ({
      kind: a.kind,
      name: a.name,
      bytes: a.bytes + b.bytes,
      records: a.records + b.records,
      reads: a.reads + b.reads,
    })),
  )
  return merged.sort((a, b) => b.bytes - a.bytes)
}

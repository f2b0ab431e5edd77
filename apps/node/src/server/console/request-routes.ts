/** The routes that show slow requests and the busiest names. They show a key only to a caller who may read it. */

import {
  type BusiestKind,
  type BusyName,
  busiestKinds,
  bytesOf,
  type ClientProtocol,
  clientProtocols,
  recordedKeyBytesMax,
  textOf,
} from '@orbitkv/access'
import { type Caller, fields, type Route, route } from '@orbitkv/http'
import * as v from 'valibot'
import type { WorkerContext } from '../component.ts'
import { requestsHandle, rowsMax, type SlowRow } from '../components/requests.ts'

const bytes = v.union([v.string(), v.object({ base64: v.string() })])
const filterFields = {
  protocol: v.optional(v.picklist(clientProtocols)),
  limit: v.optional(fields.queryInteger(1, rowsMax)),
}
const slowRequest = v.object({
  ...v.entriesFromList(['node', 'protocol', 'operation'], v.string()),
  ...v.entriesFromList(['user', 'address', 'method'], v.optional(v.string())),
  ...v.entriesFromList(['key', 'rangeEnd'], v.optional(bytes)),
  ...v.entriesFromList(['isPrefix', 'isKeyHidden'], v.optional(v.boolean())),
  ...v.entriesFromList(
    ['time', 'durationMs', 'queuedMs', 'loadingMs', 'runningMs', 'committingMs', 'otherMs'],
    v.number(),
  ),
})
const busyName = v.object({ name: bytes, protocol: v.string(), perSecond: v.number() })
const rankings = v.entriesFromList(busiestKinds, v.array(busyName))
const unreachableNodes = v.array(v.string())

export type SlowRequestJson = v.InferInput<typeof slowRequest>
export type BusiestJson = Record<BusiestKind, v.InferInput<typeof busyName>[]>

export function requestRoutes(worker: WorkerContext): Route[] {
  const find = worker.shared(requestsHandle).find!
  return [
    route({
      method: 'GET',
      path: '/v1/requests/slow',
      name: 'slowRequests',
      summary: 'List the latest slow requests of every protocol and node, with the time of each step',
      exemptRight: 'slowlog|get',
      query: v.strictObject({ ...filterFields, user: v.optional(v.string()) }),
      reply: v.object({ requests: v.array(slowRequest), unreachableNodes }),
      async handle({ caller, query: { protocol, user, limit = 100 } }) {
        caller.authorize('slowlog|get')
        const found = await find({ of: 'slow', protocol, user: user && textOf(Buffer.from(user)) })
        const requests = found.slow.slice(0, limit).map((row) => describe(row, caller))
        return { json: { requests, unreachableNodes: found.unreachableNodes } }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/requests/busiest',
      name: 'busiest',
      summary:
        'Estimate the users, addresses, prefixes and keys with most operations and running time in the last 15 to 30 seconds',
      exemptRight: 'client|list',
      query: v.strictObject(filterFields),
      reply: v.object({ ...rankings, byTime: v.object(rankings), unreachableNodes }),
      async handle({ caller, query: { protocol, limit = 10 } }) {
        caller.authorize('client|list')
        const query = { of: 'busiest', protocol } as const
        const [counted, timed] = await Promise.all([find(query), find({ ...query, isByTime: true })])
        const byTime = rank(timed.busiest, caller, limit)
        return { json: { ...rank(counted.busiest, caller, limit), byTime, unreachableNodes: counted.unreachableNodes } }
      },
    }),
  ]
}

function rank(names: readonly BusyName[], caller: Caller, limit: number): BusiestJson {
  const lists: BusiestJson = { users: [], addresses: [], prefixes: [], keys: [] }
  for (const { kind, name, protocol, perSecond } of names) {
    const isOfKeys = kind === 'keys' || kind === 'prefixes'
    if (lists[kind].length === limit || (isOfKeys && !maySee(caller, protocol, name, kind === 'prefixes'))) continue
    lists[kind].push({ name: toJson(name), protocol, perSecond: rounded(perSecond) })
  }
  return lists
}

function describe(row: SlowRow, caller: Caller): SlowRequestJson {
  const { node, time, protocol, operation, user, address, durationMs, queuedMs, loadingMs, runningMs, committingMs } =
    row
  return {
    node,
    time,
    protocol,
    operation,
    method: row.method,
    user: Buffer.from(user, 'latin1').toString() || undefined,
    address: address || undefined,
    ...describeKeys(row, caller),
    durationMs: rounded(durationMs),
    queuedMs: rounded(queuedMs),
    loadingMs: rounded(loadingMs),
    runningMs: rounded(runningMs),
    committingMs: rounded(committingMs),
    otherMs: rounded(Math.max(0, durationMs - queuedMs - loadingMs - runningMs - committingMs)),
  }
}

function describeKeys({ keys, protocol }: SlowRow, caller: Caller): Partial<SlowRequestJson> {
  if (keys === undefined) return {}
  const { key, rangeEnd, isPrefix = false } = keys
  if (!maySee(caller, protocol, key, isPrefix)) return { isKeyHidden: true }
  return { key: toJson(key), rangeEnd: rangeEnd && toJson(rangeEnd), isPrefix: isPrefix || undefined }
}

/** etcd's keys are guarded by its own roles, so they need every right here. A truncated key stands for all with its start. */
function maySee(caller: Caller, protocol: ClientProtocol, key: string, isPrefix: boolean): boolean {
  if (protocol === 'etcd') return caller.mayDoAll
  return caller.mayRead('get', bytesOf(key), isPrefix || key.length >= recordedKeyBytesMax)
}

function toJson(text: string): v.InferInput<typeof bytes> {
  return fields.toJsonBytes(bytesOf(text))
}

function rounded(value: number): number {
  return Math.round(value * 1000) / 1000
}

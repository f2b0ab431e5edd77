/** Queries, listings and inspection. Each reads one state of the shard, and none activates an actor. */

import { isPromise } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type { ActorInfo, DeadLetter, ReminderInfo } from '../api/types.ts'
import type { InspectRequest, QueryReply, QueryRequest } from '../protocol.ts'
import { ActorAddress, directoryKeyspace, rangeOf, reminderTag } from '../storage/keys.ts'
import { Records, type Reminder, type Stored } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { StoredKeys } from './actor-keys.ts'
import type { Environment } from './environment.ts'

const { pageBytesMax } = actorLimits
const inspectedMax = 100

export function query(activations: Activations, request: QueryRequest): QueryReply {
  const { environment } = activations
  const records = recordsAt(environment, request.time)
  const rowOf = request.kind === 'list' ? summaryOf(activations) : valueOf(environment, records, request)
  const ids = request.ids ?? idsOf(records, request)
  const rows: QueryReply['rows'] = []
  let bytes = 0
  let count = 0
  for (; count < Math.min(ids.length, request.limit) && bytes < pageBytesMax; count++) {
    const address = new ActorAddress({ type: request.type, id: ids[count] })
    const stored = records.get('states', address.prefix)
    // At a time before a split, the store also has the actors of the other shard.
    if (stored === undefined || !environment.shard.owns(address.slot)) continue
    const text = rowOf(address, stored)
    if (text !== '') rows.push([address.id, text])
    bytes += Math.max(text.length, stored.text.length)
  }
  return { rows, last: count < ids.length ? ids[count - 1] : undefined }
}

export function inspect(activations: Activations, request: InspectRequest): ActorInfo {
  const { environment } = activations
  const records = recordsAt(environment, request.time)
  const address = new ActorAddress(request)
  const stored = records.get('states', address.prefix)
  const activation = request.time === undefined ? activations.find(address) : undefined
  const reminders = records.range('timers', { ...address.range(reminderTag), limit: inspectedMax })
  const letters = records.range('deadLetters', { ...address.range(), reverse: true, limit: inspectedMax })
  return {
    type: address.type,
    id: address.id,
    shard: environment.shard.id,
    exists: stored !== undefined,
    state: stored && decodeValue(stored.text),
    version: stored?.header,
    keys: records.count('keys', address.range()),
    outbox: records.count('outbox', address.range()),
    mailbox: activation?.mailbox.waiters.length ?? 0,
    lease: activation?.isActive ? activation.lease : undefined,
    reminders: firstPage(reminders).map(({ key, header, text }): ReminderInfo => {
      const { method, at, every, cron, attempts } = header.reminder as Reminder
      const name = key.toString('utf8', address.prefix.length + reminderTag.length)
      return { name, method, args: JSON.parse(text), at, every, cron, attempts }
    }),
    deadLetters: firstPage(letters).map(({ header, text }): DeadLetter => ({ ...header, args: JSON.parse(text) })),
  }
}

type RowOf = (address: ActorAddress, stored: Stored<'states'>) => string

function summaryOf(activations: Activations): RowOf {
  return (address, { header: version, text }) =>
    JSON.stringify({ version, bytes: Buffer.byteLength(text), isActive: activations.find(address)?.isActive ?? false })
}

function valueOf({ registry }: Environment, records: Records, request: QueryRequest): RowOf {
  const type = registry.get(request.type)
  const view = request.view === undefined ? undefined : type.view(request.view)
  const args = JSON.parse(request.args ?? '[]') as unknown[]
  return (address, { header: version, text }) => {
    if (view === undefined && version === type.version) return text
    const { id } = address
    try {
      const state = type.migrate(id, version, text)
      const value = view === undefined ? state : view({ id, state, keys: new StoredKeys(records, address) }, ...args)
      if (!isPromise(value)) return encodeValue(value, 'the result')
      value.catch(() => {})
      throw actorErrors.bad_definition({ type: type.name, problem: `view ${request.view} must be synchronous` })
    } catch (error) {
      throw type.failure(error, id, request.view ?? 'the migration')
    }
  }
}

/** One more than the limit, to tell whether the page is the last. */
function idsOf(records: Records, { type, prefix, after, limit }: QueryRequest): string[] {
  const { gte, lt } = rangeOf(Buffer.from(`${type}\0${prefix}`))
  const next = after === undefined ? gte : Buffer.from(`${type}\0${after}\0`)
  if (next.compare(lt) >= 0) return []
  const keys = records.keys(directoryKeyspace, { gte: next.compare(gte) > 0 ? next : gte, lt, limit: limit + 1 })
  return keys.map((key) => key.toString('utf8', type.length + 1))
}

/** Throws `engine.compacted` if the state at that time is no longer kept. */
function recordsAt({ shard, owner, records }: Environment, time: number | undefined): Records {
  if (time === undefined) return records
  const snapshot = shard.store.snapshot({ at: new Date(time) })
  snapshot.close()
  return new Records(owner, snapshot.revision)
}

function firstPage<Item extends { readonly text: string }>(items: Iterable<Item>): Item[] {
  const page: Item[] = []
  let bytes = 0
  for (const item of items) {
    page.push(item)
    bytes += item.text.length
    if (bytes >= pageBytesMax) break
  }
  return page
}

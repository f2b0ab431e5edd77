/** Queries, listings and inspection. Each reads one consistent revision of the shard, and none activates an actor. */

import { gather, Loads } from '@orbitkv/engine'
import { storedAsJson } from '../api/codec.ts'
import { decodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type { ActorDetails, ActorInfo } from '../api/types.ts'
import type { KeySource, ViewStart } from '../code.ts'
import { type InspectRequest, labelOf, type QueryReply, type QueryRequest } from '../protocol.ts'
import { describeReminder } from '../schedule.ts'
import { ActorAddress, directoryKeyspace, parsePeer, rangeOf, reminderTag } from '../storage/keys.ts'
import { Records } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { getKey, listKeys, readState } from './actor-keys.ts'
import { letterOf } from './dead-letters.ts'
import { type Environment, resume } from './environment.ts'
import { describeRuns } from './run-reads.ts'
import { reasonOfWait } from './wait-reasons.ts'

const { pageBytesMax } = actorLimits
const inspectedMax = 100
const inspectedStepsMax = 20
const previewChars = 200

type Rows = ViewStart['rows']

export function query(activations: Activations, request: QueryRequest): QueryReply | Promise<QueryReply> {
  const { environment } = activations
  const records = recordsAt(environment, request.time)
  const ids = request.ids ?? idsOf(records, request)
  const addressAt = (index: number): ActorAddress => new ActorAddress({ type: request.type, id: ids[index] })
  if (environment.owner.mayMiss)
    gather(Math.min(ids.length, request.limit), (index) => records.has('states', addressAt(index).prefix))
  const rows: Rows[number][] = []
  let bytes = 0
  let count = 0
  for (; count < Math.min(ids.length, request.limit) && bytes < pageBytesMax; count++) {
    const address = addressAt(count)
    const stored = readState(environment, records, address)
    // A revision from before a split also contains the actors of the other shard.
    if (stored === undefined || !environment.shard.owns(address.slot)) continue
    rows.push({ id: address.id, ...stored })
    bytes += stored.text.length
  }
  const last = count < ids.length ? ids[count - 1] : undefined
  const pageOf = (texts: readonly string[]): QueryReply => ({
    rows: texts.map((text, index) => [rows[index].id, text] as const).filter(([, text]) => text !== ''),
    last: texts.length < rows.length ? rows[texts.length - 1].id : last,
  })
  const texts =
    request.kind === 'list' ? summariesOf(activations, request.type, rows) : valuesOf(environment, request, rows)
  return Array.isArray(texts) ? pageOf(texts) : texts.then(pageOf)
}

export function inspect(activations: Activations, request: InspectRequest): ActorInfo {
  const { environment } = activations
  const records = recordsAt(environment, request.time)
  const address = new ActorAddress(request)
  const stored = readState(environment, records, address)
  const activation = request.time === undefined ? activations.find(address) : undefined
  const nowMs = environment.shard.clock.monotonic()
  const reminders = records.range('timers', { ...address.range(reminderTag), limit: inspectedMax })
  const letters = records.range('deadLetters', { ...address.range(), reverse: true, limit: inspectedMax })
  const present = request.time === undefined ? environment.runs : undefined
  const runs = describeRuns(records, address, inspectedMax, inspectedStepsMax)
  return {
    type: address.type,
    id: address.id,
    shard: environment.shard.id,
    exists: stored !== undefined,
    state: stored && decodeValue(storedAsJson(stored.text)),
    version: stored?.version,
    keys: records.count('keys', address.range()),
    outbox: records.count('outbox', address.range()),
    mailbox: activation?.mailbox.size ?? 0,
    lease: activation?.isActive ? activation.lease : undefined,
    reminders: firstPage(reminders).map(({ key, header, text }) => {
      const name = key.toString('utf8', address.prefix.length + reminderTag.length)
      return describeReminder([name, { reminder: header.reminder!, args: storedAsJson(text) }])
    }),
    deadLetters: firstPage(letters).map(letterOf),
    details: {
      running: [...(activation?.attempts ?? [])]
        .flatMap(({ turn, runId: run }) =>
          turn ? { method: turn.method, durationMs: turn.elapsedMs(nowMs), run } : [],
        )
        .slice(0, inspectedMax),
      waiting: (activation?.mailbox.newcomers ?? []).slice(0, inspectedMax).map((attempt) => {
        const { method, mark } = attempt.job
        return { method, source: mark?.source ?? 'call', reason: reasonOfWait(attempt) }
      }),
      recentCalls: request.time === undefined ? environment.recentCalls.of(labelOf(address)) : [],
      runs: runs.map((run) => ({ ...run, ...present?.describeHolder(address, run.id) })),
      ...present?.describeHolder(address),
      ...storedDetails(records, address),
    },
  }
}

function storedDetails(records: Records, address: ActorAddress): Omit<ActorDetails, 'running' | 'recentCalls'> {
  const range = { ...address.range(), limit: inspectedMax }
  const suffixOf = (key: Buffer): string => key.toString('utf8', address.prefix.length)
  const previewOf = (text: string): string => storedAsJson(text).slice(0, previewChars)
  return {
    connectionCount: records.count('connections', address.range()),
    connections: firstPage(records.range('connections', range)).map(({ key, header, text }) => ({
      id: suffixOf(key),
      caller: decodeValue(storedAsJson(text)),
      since: header.since,
    })),
    keys: firstPage(records.range('keys', range)).map(({ key, text }) => ({
      key: suffixOf(key),
      bytes: Buffer.byteLength(text),
      preview: previewOf(text),
    })),
    outbox: firstPage(records.range('outbox', range)).map(({ key, header, text }) => ({
      to: labelOf(parsePeer(suffixOf(key))),
      ...header,
      preview: previewOf(text),
    })),
  }
}

function summariesOf(activations: Activations, type: string, rows: Rows): string[] {
  return rows.map(({ id, version, text }) =>
    JSON.stringify({
      version,
      bytes: Buffer.byteLength(text),
      isActive: activations.find({ type, id })?.isActive ?? false,
    }),
  )
}

/** Returns each row's state, or the result of the view, as JSON text. It may stop early once the values fill a page. */
function valuesOf(environment: Environment, request: QueryRequest, rows: Rows): string[] | Promise<string[]> {
  const { registry, shard, owner } = environment
  const { type, view, args = '[]', time } = request
  const hosted = registry.get(type)
  if (view !== undefined) hosted.assertView(view)
  else if (rows.length === 0) return []
  // A view in another process reads its keys later. The snapshot pins this revision and all later ones.
  const snapshot = shard.store.snapshot(time === undefined ? {} : { at: new Date(time) })
  const records = new Records(owner, time === undefined ? owner.revision : snapshot.revision)
  const addressOf = (id: string): ActorAddress => {
    resume(environment)
    return new ActorAddress({ type, id })
  }
  const keys: KeySource = {
    getKey: (id, key) => getKey(records, addressOf(id), key),
    listKeys: (id, range) => listKeys(records, addressOf(id), range),
  }
  // The view is the user's code, which must not see a miss.
  Loads.forbidRestart()
  const run = async (): Promise<string[]> => {
    // An uncommitted revision cannot be read once later writes follow it, so commit before another process reads it.
    if (registry.isIsolated && !owner.settled) await shard.commit()
    return registry.view({ type, view, args, rows }, keys)
  }
  return run().finally(() => snapshot.close())
}

/** Returns one id more than the limit, to tell whether the page is the last. */
function idsOf(records: Records, { type, prefix, after, limit }: QueryRequest): string[] {
  const { gte, lt } = rangeOf(Buffer.from(`${type}\0${prefix}`))
  const next = after === undefined ? gte : Buffer.from(`${type}\0${after}\0`)
  if (next.compare(lt) >= 0) return []
  const keys = records.keys(directoryKeyspace, { gte: next.compare(gte) > 0 ? next : gte, lt, limit: limit + 1 })
  return keys.map((key) => key.toString('utf8', type.length + 1))
}

/**
 * Returns a reader of the shard at a past time, or of its current state. Throws `engine.compacted` if the state at that
 * time is no longer kept.
 */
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

/**
 * Administrative operations across shards: managing dead letters, finding runs, and purging the data of types that are no longer
 * defined.
 */

import type { Router } from '@orbitkv/routing'
import { actorErrors } from './api/errors.ts'
import { checkId, checkInteger, typeNameOf } from './api/reference.ts'
import { runStatuses } from './api/run-finder.ts'
import type {
  DeadLetterOptions,
  DeadLetterPage,
  RunFilter,
  RunListOptions,
  RunPage,
  RunStatus,
  StoredDeadLetter,
} from './api/types.ts'
import {
  type ActorName,
  type ActorRequest,
  type CensusReply,
  type LettersReply,
  type PurgeReply,
  type RunsReply,
  type SettleRequest,
  serviceName,
} from './protocol.ts'
import { callActor } from './runtime/environment.ts'

type CallShard = <Value>(request: ActorRequest) => Promise<Value>

const pageItemsMax = 1000

export async function listDeadLetters(router: Router, filter: DeadLetterOptions = {}): Promise<DeadLetterPage> {
  const { type, id, cursor, limit = 100 } = filter
  if (id !== undefined && type === undefined)
    throw actorErrors.bad_argument({ name: 'id', expected: 'given with a type' })
  const request = {
    kind: 'letters',
    type: type === undefined ? undefined : typeNameOf(type),
    id: id === undefined ? undefined : checkId(id),
    after: checkCursor(cursor),
    limit: checkInteger(limit, 'limit', 1, pageItemsMax),
  } as const
  const pages = await onEveryShard(router, (call) => call<LettersReply>(request))
  const { items, ...rest } = mergePages<StoredDeadLetter>(pages, limit)
  return { letters: items, ...rest }
}

export async function listRuns(
  router: Router,
  { cursor, limit = 100, ...filter }: RunListOptions = {},
): Promise<RunPage> {
  const pages = await searchRuns(router, filter, checkInteger(limit, 'limit', 1, pageItemsMax), checkCursor(cursor))
  const { items, ...rest } = mergePages<RunPage['runs'][number]>(pages, limit)
  return { runs: items, ...rest }
}

export async function countRuns(router: Router, filter: RunFilter = {}): Promise<Record<RunStatus, number>> {
  const totals = { running: 0, waiting: 0, failed: 0, done: 0, cancelled: 0 }
  for (const { counts } of await searchRuns(router, filter, 0, undefined)) {
    for (const status of runStatuses) totals[status] += counts[status] ?? 0
  }
  return totals
}

function searchRuns(router: Router, filter: RunFilter, limit: number, after: string | undefined): Promise<RunsReply[]> {
  const { status, olderThan } = filter
  const type = filter.type === undefined ? undefined : typeNameOf(filter.type)
  if (status !== undefined && !runStatuses.includes(status)) {
    throw actorErrors.bad_argument({ name: 'status', expected: `one of ${runStatuses.join(', ')}` })
  }
  if (olderThan !== undefined) checkInteger(olderThan, 'olderThan', 0, Number.MAX_SAFE_INTEGER)
  return onEveryShard(router, async (call) => {
    for (;;) {
      const reply = await call<RunsReply>({ kind: 'runs', type, status, olderThan, limit, after })
      if (!reply.isIndexing) return reply
    }
  })
}

function checkCursor(cursor: string | undefined): string | undefined {
  if (cursor === undefined || /^([0-9a-f]{2}){1,2048}$/.test(cursor)) return cursor
  throw actorErrors.bad_argument({ name: 'cursor', expected: 'that of the previous page' })
}

function mergePages<Item>(
  pages: readonly LettersReply[],
  limit: number,
): { items: Item[]; cursor: string | undefined } {
  // A shard that returned a partial page may have more keys that sort before other shards' rows. The merged page
  // therefore ends at the lowest `last` key of those shards.
  const end = pages
    .flatMap(({ last }) => last ?? [])
    .sort()
    .at(0)
  const rows = pages
    .flatMap((page) => page.rows)
    .filter(([key]) => end === undefined || key <= end)
    .sort(([a], [b]) => (a < b ? -1 : 1))
  const items = rows.slice(0, limit).map(([, item]) => JSON.parse(item))
  return { items, cursor: rows.length > limit ? rows[limit - 1][0] : end }
}

/**
 * Resends a dead letter as a new message and deletes it. Resolves to false if there is no such letter, so a retry
 * cannot send it twice.
 */
export function resendDeadLetter(router: Router, actor: ActorName, letter: string): Promise<boolean> {
  return settle(router, 'resend', actor, letter)
}

/** Deletes a dead letter. Resolves to false if there is no such letter. */
export function dropDeadLetter(router: Router, actor: ActorName, letter: string): Promise<boolean> {
  return settle(router, 'drop', actor, letter)
}

/** Lists the types that have stored actors, sorted by name. This includes types that are no longer defined. */
export async function storedTypes(router: Router): Promise<{ name: string; actors: number }[]> {
  const replies = await onEveryShard(router, (call) => call<CensusReply>({ kind: 'census' }))
  const counts = new Map<string, number>()
  for (const [name, actors] of replies.flat()) counts.set(name, (counts.get(name) ?? 0) + actors)
  return Array.from(counts, ([name, actors]) => ({ name, actors })).sort((a, b) => (a.name < b.name ? -1 : 1))
}

/**
 * Deletes the actors of a type that is no longer defined, and the undelivered messages to them. If it is interrupted,
 * run it again.
 */
export async function purgeType(router: Router, name: string): Promise<{ actors: number; messages: number }> {
  const type = typeNameOf(name)
  const totals = { actors: 0, messages: 0 }
  await onEveryShard(router, async (call) => {
    let cursor: string | undefined
    do {
      const step = await call<PurgeReply>({ kind: 'purge', type, cursor })
      totals.actors += step.actors
      totals.messages += step.messages
      cursor = step.cursor
    } while (cursor !== undefined)
  })
  return totals
}

async function settle(router: Router, kind: SettleRequest['kind'], actor: ActorName, letter: string): Promise<boolean> {
  if (typeof letter !== 'string' || !/^\d{1,15}$/.test(letter)) {
    throw actorErrors.bad_argument({ name: 'letter', expected: 'the id of a dead letter' })
  }
  return callActor(router, { kind, type: typeNameOf(actor.type), id: checkId(actor.id), letter }, {})
}

function onEveryShard<Result>(router: Router, run: (call: CallShard) => Promise<Result>): Promise<Result[]> {
  return router.withSlotMap((map) => {
    const results = map.shards.map((shard) => {
      // Send the expected slot ranges. A shard that split after this map was read rejects the call, so no actor is
      // missed.
      const slots = map.rangesOf(shard).flatMap(({ first, last }) => [first, last])
      return run(
        async (request) => (await router.call<never>(shard, serviceName, request, { idempotent: true, slots })).value,
      )
    })
    return Promise.all(results)
  })
}

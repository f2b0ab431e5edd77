/** Changes as server-sent events. The id of an event is the cursor that resumes after it. */

import { type Change, parsePosition, toKeyRange, type WatchStep, watchRange } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { realRandomUint32 } from '@orbitkv/runtime'
import * as v from 'valibot'
import { toJsonBytes } from '../fields.ts'
import { type Route, route, type ServerEvent } from '../route.ts'
import { authorizeRange, boundFields, keyspaceOf, keyspaceQuery } from './common.ts'

export function watchRoute(router: Router): Route {
  return route({
    method: 'GET',
    path: '/v1/watch',
    name: 'watch',
    summary: 'Follow the changes of a key, a prefix or a range',
    query: v.strictObject({ ...boundFields, ...keyspaceQuery, cursor: v.optional(v.string()) }),
    headers: { 'Last-Event-ID': 'The cursor to resume after; overrides the query parameter' },
    reply: 'events',
    handle({ caller, query, headers }) {
      const range = toKeyRange(query)
      const keyspace = keyspaceOf(query)
      authorizeRange(caller, 'orbit.watch', range, keyspace)
      const cursor = headers['last-event-id'] || query.cursor
      const after = cursor === undefined ? undefined : parsePosition(String(cursor), 'cursor')
      const id = Array.from({ length: 4 }, realRandomUint32).join('-')
      const hold = (bytes: number): void => caller.client?.hold(bytes)
      return { events: (signal) => toEvents(watchRange(router, { id, range, keyspace, after, signal, hold })) }
    },
  })
}

async function* toEvents(steps: AsyncIterable<WatchStep>): AsyncIterable<ServerEvent> {
  for await (const { change, cursor } of steps) {
    if (change === undefined) yield { event: 'progress', id: cursor, data: {} }
    else yield eventOf(change, cursor)
  }
}

/** The watches of a shard in this thread get the same bytes one after the other, so they share the event and its encoding. */
let newest: { readonly change: Change; readonly event: ServerEvent } | undefined

function eventOf(change: Change, id: string | undefined): ServerEvent {
  if (
    newest?.change.key === change.key &&
    newest.change.revision === change.revision &&
    newest.change.last === change.last
  ) {
    return newest.event.id === id ? newest.event : { ...newest.event, id }
  }
  const value = change.type === 'string' && change.value !== undefined ? toJsonBytes(change.value) : undefined
  newest = { change, event: { event: change.kind, id, data: { ...change, key: toJsonBytes(change.key), value } } }
  return newest.event
}

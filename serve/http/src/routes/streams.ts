/**
 * Carries several watches and subscriptions in one reply, for a client without a WebSocket. The server keeps nothing
 * between requests, so each may reach another worker or node. Spec: docs/formats/client-wire-v1.md
 */

import { type RequestHead, sharedStreamsMax, sharedStreamsPath } from '@orbitkv/wire'
import * as v from 'valibot'
import { type ApiRequest, type Route, route, type ServerEvent } from '../route.ts'

const head = v.strictTuple([v.string(), v.pipe(v.string(), v.regex(/^\/[!-~]*$/)), v.record(v.string(), v.string())])

export const streamsRoute: Route = route({
  method: 'POST',
  path: sharedStreamsPath,
  name: 'streams',
  summary: 'Follow several watches and subscriptions in one stream',
  body: v.strictObject({ requests: v.pipe(v.array(head), v.minLength(1), v.maxLength(sharedStreamsMax)) }),
  reply: 'events',
  handle: (request) => ({ events: (signal) => merge(request, request.body.requests, signal) }),
})

/** Takes events from the streams in turn, and holds at most one of each. */
async function* merge(
  request: ApiRequest,
  heads: readonly RequestHead[],
  signal: AbortSignal,
): AsyncIterable<ServerEvent> {
  const lifetimes = heads.map(() => new AbortController())
  const streams = heads.map((head, index) => request.follow(head, lifetimes[index].signal)[Symbol.asyncIterator]())
  const ready: { readonly index: number; readonly step: IteratorResult<ServerEvent> }[] = []
  let wake = (): void => {}
  async function pull(index: number): Promise<void> {
    ready.push({ index, step: await streams[index].next() })
    wake()
  }
  signal.throwIfAborted()
  signal.addEventListener('abort', () => {
    for (const lifetime of lifetimes) lifetime.abort()
  })
  for (const index of streams.keys()) void pull(index)
  for (let open = streams.length; open > 0; ) {
    if (ready.length === 0) await new Promise<void>((resolve) => (wake = resolve))
    const { index, step } = ready.shift()!
    yield { event: 'part', data: step.done ? [index] : [index, step.value] }
    if (step.done) {
      open--
      lifetimes[index].abort()
    } else void pull(index)
  }
}

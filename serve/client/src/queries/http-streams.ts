/** The streams of an HTTP channel, as server-sent events. */

import { second } from '@orbitkv/base'
import type { Channel, Request, StreamEvent } from '../channel.ts'
import type { HttpLimits, HttpResponse } from '../platform.ts'
import { eventParser } from './event-stream.ts'
import { SharedStreams } from './shared-streams.ts'

const heartbeatMsMax = 5 * second

export type HttpStreams = Channel['stream']

export function httpStreams(
  open: (request: Request, limits: HttpLimits) => Promise<HttpResponse>,
  silenceMs: number,
): HttpStreams {
  async function* events(request: Request, signal: AbortSignal, deadlineMs = Infinity): AsyncGenerator<StreamEvent> {
    const { chunks } = await open(request, { silenceMs: heartbeatMsMax + silenceMs, deadlineMs, stream: signal })
    const parse = eventParser()
    const decoder = new (globalThis.TextDecoder ?? process.getBuiltinModule('node:util').TextDecoder)()
    for await (const chunk of chunks) yield* parse(decoder.decode(chunk, { stream: true }))
  }
  const shared = new SharedStreams(events)
  return (request, { deadlineMs }, signal) =>
    shared.takes(request) ? shared.stream(request, signal) : events(request, signal, deadlineMs)
}

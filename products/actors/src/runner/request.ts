/** Runs `onRequest` as a method, whose argument and result are an HTTP request and its response as plain data. */

import { actorErrors } from '../api/errors.ts'
import type { ActorContext, ActorDefinition } from '../api/types.ts'

interface PlainMessage {
  readonly headers: [name: string, value: string][]
  readonly body: Uint8Array
}

export interface PlainRequest extends PlainMessage {
  readonly method: string
  readonly url: string
}

export interface PlainResponse extends PlainMessage {
  readonly status: number
}

export async function answerRequest(
  { onRequest }: ActorDefinition<unknown>,
  ctx: ActorContext<unknown>,
  { method, url, headers, body }: PlainRequest,
): Promise<PlainResponse> {
  const response = await onRequest!(
    ctx,
    new Request(url, { method, headers, body: body.length > 0 ? new Uint8Array(body) : null }),
  )
  // A web framework may have replaced the global class, so `instanceof` would not do.
  if (typeof response?.arrayBuffer !== 'function' || !(response.status >= 200)) {
    throw actorErrors.bad_argument({ name: 'the result of onRequest', expected: 'a Response' })
  }
  return { status: response.status, headers: [...response.headers], body: new Uint8Array(await response.arrayBuffer()) }
}

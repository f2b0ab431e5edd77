/** Polls for the streamed output of one call until the call ends. */

import type { Router } from '@orbitkv/routing'
import { type EventStep, outputStep } from './feeds.ts'
import type { ActorName } from './protocol.ts'
import type { OutputReply } from './protocol-clients.ts'
import { callActor } from './runtime/environment.ts'

/**
 * Yields the call's output until `result` settles, and an empty item every few seconds while there is none. Output is
 * not stored, so a failed poll can lose some of it, but never fails the call.
 */
export async function* followOutput(
  router: Router,
  actor: ActorName,
  call: string,
  result: Promise<unknown>,
): AsyncGenerator<EventStep> {
  const settled = Promise.allSettled([result]).then(() => undefined)
  let mark = ''
  const poll = (waits: boolean): Promise<OutputReply | undefined> =>
    callActor<OutputReply>(router, { kind: 'output', ...actor, call, mark, waits }, { idempotent: true }).catch(
      () => undefined,
    )
  for (
    let reply = await Promise.race([settled, poll(true)]);
    reply;
    reply = await Promise.race([settled, poll(true)])
  ) {
    mark = reply.mark
    if (reply.output.length === 0) yield { position: '' }
    for (const chunk of reply.output) yield outputStep(chunk, '')
  }
  await settled
  for (const chunk of (await poll(false))?.output ?? []) yield outputStep(chunk, '')
}

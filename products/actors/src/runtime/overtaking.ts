/**
 * Lets a signal pass an earlier message of its sender that waits for a run, since that run may be waiting for this very signal. Each
 * later message for a synchronous method gets one trial (runner/shared.ts), and takes effect now only if it signals or cancels a run.
 *
 * Invariant: a message overtakes only while the waiting one has no outcome. The inbox lists it as `passed`, so it is skipped in its turn.
 */

import type { DeliverRequest, Message } from '../protocol.ts'
import { type ActorAddress, peerSuffix } from '../storage/keys.ts'
import type { Headers } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { resume } from './environment.ts'
import type { Guard } from './job.ts'

/** The inbox lists at most this many messages as `passed`. Further ones wait for their turn. */
const passedMax = 10_000

/** Returns the last sequence number that has had its chance. */
export async function overtake(
  activations: Activations,
  address: ActorAddress,
  request: DeliverRequest,
  waiting: Message,
  inboxMs: number,
): Promise<number> {
  const { environment } = activations
  const { sender, messages } = request
  // Behind another message, a signal may find a run that did not exist at its last trial.
  const { tried = 0, later = [] } = waiting === messages[0] ? request : {}
  const candidates = [...messages, ...later]
  const key = address.key(peerSuffix(sender))
  const position = (): Headers['inbox'] => environment.records.get('inbox', key)?.header ?? { sequence: 0, attempts: 0 }
  for (const { sequence, method, args, trace } of candidates) {
    const type = environment.registry.find(address.type)
    if (sequence <= Math.max(tried, waiting.sequence) || !type?.mayPass(method)) continue
    const guard: Guard = {
      identity: `overtaking ${peerSuffix(sender)} ${sequence}`,
      find() {
        const { sequence: taken, passed = [] } = position()
        const isSkipped = taken >= waiting.sequence || passed.length >= passedMax || passed.includes(sequence)
        return isSkipped ? { result: '' } : undefined
      },
      recordResult(batch) {
        const old = position()
        batch.put('inbox', key, { ...old, passed: [...(old.passed ?? []), sequence] }, '', inboxMs)
      },
      recordFailure() {},
    }
    try {
      await activations.submit(address, () => ({ kind: 'method', method, args, guard, overtakes: true, ...trace }))
    } catch {
      // The message runs in its turn, where a failure counts.
    }
    resume(environment)
  }
  return Math.max(tried, candidates.at(-1)!.sequence)
}

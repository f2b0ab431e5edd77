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

export async function overtake(
  activations: Activations,
  address: ActorAddress,
  { sender, messages, tried = 0 }: DeliverRequest,
  waiting: Message,
  inboxMs: number,
): Promise<void> {
  const { environment } = activations
  const key = address.key(peerSuffix(sender))
  const position = (): Headers['inbox'] => environment.records.get('inbox', key)?.header ?? { sequence: 0, attempts: 0 }
  for (const { sequence, method, args, trace } of messages) {
    const type = environment.registry.find(address.type)
    if (sequence <= Math.max(tried, waiting.sequence) || !type?.isSynchronous(method)) continue
    const guard: Guard = {
      identity: `overtaking ${peerSuffix(sender)} ${sequence}`,
      find() {
        const { sequence: taken, passed } = position()
        return taken >= waiting.sequence || passed?.includes(sequence) ? { result: '' } : undefined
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
}

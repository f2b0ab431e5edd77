/** Adds a message to its sender's outbox, and makes sure that the channel to its receiver has a timer. */

import type { OutgoingMessage } from '../code.ts'
import type { Message } from '../protocol.ts'
import type { Batch } from './batch.ts'
import { type ActorAddress, channelTag, peerSuffix } from './keys.ts'
import type { Records } from './records.ts'

export function addMessage(
  batch: Batch,
  records: Records,
  sender: ActorAddress,
  message: OutgoingMessage & Pick<Message, 'holders'>,
  sequence: number = batch.nextSequence(),
): void {
  const { target, method, args, holders } = message
  const peer = peerSuffix(target)
  batch.put('outbox', sender.key(peer, sequence), { method, time: batch.now, trace: batch.trace, holders }, args)
  const timerKey = sender.key(channelTag + peer)
  const timer = records.get('timers', timerKey)?.header
  if (timer === undefined || timer.tried !== undefined)
    batch.setTimer(timerKey, { delays: 0, ...timer, dueAt: batch.now })
}

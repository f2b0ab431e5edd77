/**
 * Messages between actors. A sender keeps them in its outbox and delivers them, in order, until the receiver confirms.
 *
 * The receiver stores the last sequence number of each sender in the batch of the message's effects or dead letter, and
 * ignores numbers up to it. That record outlives any message that could still be delivered.
 */

import { day, OrbitError, second } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import {
  type ActorName,
  type DeliverReply,
  type DeliverRequest,
  labelOf,
  type Message,
  type Outcome,
} from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, channelTag, parsePeer, peerSuffix, sequenceOf } from '../storage/keys.ts'
import type { Headers, Timer } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { callActor, type Environment, isFailure, resume } from './environment.ts'
import type { Guard } from './job.ts'
import { postponementMs } from './scheduler.ts'

const { messageMs, pageBytesMax } = actorLimits
const messagesPerDeliveryMax = 100
/** A receiver starts no further message of a delivery after this long, so that the sender's request does not time out. */
const deliveryMs = second
/** The margin covers clocks that differ between nodes. */
const inboxMs = messageMs + day

/** Delivers the oldest messages of the channel whose timer this is, and sets the timer for the rest. */
export async function deliverChannel(environment: Environment, timerKey: Buffer, timer: Timer): Promise<void> {
  const { address, suffix } = ActorAddress.parse(timerKey)
  const peer = suffix.slice(channelTag.length)
  const target = parsePeer(peer)
  const { messages, areExpired } = oldestMessages(environment, address, peer)
  const reply = areExpired ? { done: messages.length } : await send(environment, address, target, messages)
  resume(environment)

  const batch = new Batch(environment)
  const done = messages.slice(0, reply?.done ?? 0)
  for (const { sequence, method, args } of done) {
    batch.delete('outbox', address.key(peer, sequence))
    if (!areExpired) continue
    const source = `message to ${labelOf(target)}`
    const error = actorErrors.message_expired({ actor: labelOf(target), days: messageMs / day })
    batch.addDeadLetter(address, { source, method, error }, args)
    environment.onDeadLetter(address, source, error)
  }
  const waitMs = reply === undefined ? postponementMs(timer.delays) : (reply.retryMs ?? 0)
  const next = { dueAt: batch.now + waitMs, delays: reply === undefined ? timer.delays + 1 : 0 }
  batch.setTimer(timerKey, environment.records.count('outbox', address.range(peer)) > done.length ? next : undefined)
  batch.write()
}

/** Either all of them have expired, or none has. */
function oldestMessages(
  { records, owner }: Environment,
  address: ActorAddress,
  peer: string,
): { messages: Message[]; areExpired: boolean } {
  const messages: Message[] = []
  let areExpired: boolean | undefined
  let bytes = 0
  for (const { key, header, text } of records.range('outbox', {
    ...address.range(peer),
    limit: messagesPerDeliveryMax,
  })) {
    const isExpired = owner.now() - header.time > messageMs
    areExpired ??= isExpired
    if (isExpired !== areExpired || bytes >= pageBytesMax) break
    messages.push({ sequence: sequenceOf(key), method: header.method, args: text })
    bytes += text.length
  }
  return { messages, areExpired: areExpired ?? false }
}

/** Undefined if the receiver could not be reached or could not take the first message. */
async function send(
  { shard, owner }: Environment,
  { type, id }: ActorName,
  target: ActorName,
  messages: readonly Message[],
): Promise<DeliverReply | undefined> {
  // A message that a leader change can still undo must not leave.
  if (!owner.settled) await shard.commit()
  const request: DeliverRequest = { kind: 'deliver', ...target, sender: { type, id }, messages }
  try {
    return await callActor<DeliverReply>(shard.router, request, { idempotent: true })
  } catch (error) {
    if (error instanceof OrbitError) return undefined
    throw error
  }
}

export async function receive(activations: Activations, request: DeliverRequest): Promise<DeliverReply> {
  const { environment } = activations
  const { clock } = environment.shard
  const endMs = clock.monotonic() + deliveryMs
  const address = new ActorAddress(request)
  let done = 0
  for (const message of request.messages) {
    const guard = new Delivery(environment, address, request.sender, message)
    try {
      await activations.submit(address, () => ({ kind: 'method', method: message.method, args: message.args, guard }))
    } catch (error) {
      if (!isFailure(error) && done === 0) throw error
      resume(environment)
      if (guard.find() === undefined) return { done, retryMs: guard.retryMs }
    }
    resume(environment)
    done++
    if (clock.monotonic() > endMs) break
  }
  return { done }
}

class Delivery implements Guard {
  readonly identity: string
  /** After a failed attempt, the wait before the next. */
  retryMs = 0
  readonly #environment: Environment
  readonly #address: ActorAddress
  readonly #source: string
  readonly #message: Message
  readonly #key: Buffer

  constructor(environment: Environment, address: ActorAddress, sender: ActorName, message: Message) {
    this.#environment = environment
    this.#address = address
    this.#source = `message from ${labelOf(sender)}`
    this.#message = message
    this.#key = address.key(peerSuffix(sender))
    this.identity = `${this.#source} ${message.sequence}`
  }

  find(): Outcome | undefined {
    return this.#position().sequence >= this.#message.sequence ? { result: '' } : undefined
  }

  recordResult(batch: Batch): void {
    batch.put('inbox', this.#key, { sequence: this.#message.sequence, attempts: 0 }, '', inboxMs)
  }

  recordFailure(batch: Batch, error: OrbitError): void {
    const { registry, onDeadLetter } = this.#environment
    const type = registry.get(this.#address.type)
    const { sequence, attempts } = this.#position()
    if (attempts + 1 < type.attempts) {
      batch.put('inbox', this.#key, { sequence, attempts: attempts + 1 }, '', inboxMs)
      this.retryMs = type.retryMs(attempts + 1)
      return
    }
    batch.addDeadLetter(
      this.#address,
      { source: this.#source, method: this.#message.method, error },
      this.#message.args,
    )
    this.recordResult(batch)
    onDeadLetter(this.#address, this.#source, error)
  }

  #position(): Headers['inbox'] {
    return this.#environment.records.get('inbox', this.#key)?.header ?? { sequence: 0, attempts: 0 }
  }
}

/**
 * Exactly-once messages between actors. The sender keeps them in its outbox, and resends them in order until the
 * receiver confirms them.
 *
 * The receiver stores the last sequence number from each sender, atomically with the message's effects or dead letter,
 * and ignores numbers up to it. That record is kept until the sender has acknowledged it (acknowledgements.ts), and
 * otherwise for longer than a message can be resent.
 */

import { day, OrbitError, second } from '@orbitkv/base'
import { loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { packValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type { Draws } from '../code.ts'
import {
  type ActorName,
  type DeliverReply,
  type DeliverRequest,
  labelOf,
  type Message,
  type Outcome,
  type PendingRequest,
} from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, channelTag, dueKeyOf, parsePeer, peerSuffix, sequenceOf } from '../storage/keys.ts'
import type { Headers, Timer } from '../storage/records.ts'
import { rememberedMs } from './acknowledgements.ts'
import type { Activations } from './activations.ts'
import { actorBehind, childMessage, isSameParent, onChildEnd, parentMessage } from './children.ts'
import {
  addDeadLetter,
  findDeadLetter,
  hookMessage,
  isLastAttempt,
  retryDelayMs,
  undeliveredTo,
} from './dead-letters.ts'
import { callActor, type Environment, isFailure, resume } from './environment.ts'
import type { AttemptMark, Guard, Job } from './job.ts'
import { overtake } from './overtaking.ts'
import { postponementMs } from './scheduler.ts'
import { StoredRun } from './stored-run.ts'

const { messageMs, pageBytesMax } = actorLimits
const messagesPerDeliveryMax = 100
/**
 * The time budget for one delivery request. After it, the receiver starts no more of the request's messages, so that
 * the sender does not time out.
 */
const deliveryMs = second
/** How long a receiver remembers a sender's last sequence number. The extra day allows for clock skew between nodes. */
const inboxMs = messageMs + day

/**
 * Delivers the oldest messages of one channel (a pair of sender and receiver), and reschedules the channel's timer if
 * more remain. Returns `parked` if the receiving method is not deployed, or if a running step has reserved the next position.
 */
export async function deliverChannel(
  environment: Environment,
  timerKey: Buffer,
  timer: Timer,
): Promise<'done' | 'parked'> {
  const { shard } = environment
  const { address, suffix } = ActorAddress.parse(timerKey)
  const peer = suffix.slice(channelTag.length)
  const target = parsePeer(peer)
  const { reservations } = environment.runs
  const { messages, later, areExpired, isHeld } = await loadAndRun(shard, () => {
    const oldest = oldestMessages(environment, address, peer)
    if (oldest.isHeld) reservations.watch(address, peer, () => environment.onScheduled(dueKeyOf(timer.dueAt, timerKey)))
    const hasTriedAll = timer.tried !== undefined && timer.tried >= (oldest.messages.at(-1)?.sequence ?? Infinity)
    return {
      ...oldest,
      later: hasTriedAll ? oldestMessages(environment, address, peer, timer.tried).messages : undefined,
    }
  })
  if (isHeld) return 'parked'
  const method = areExpired ? undefined : messages.at(0)?.method
  const type = environment.registry.find(target.type)
  // If this node's module lacks the method, wait for a reload. The receiver's node may already have the method, but
  // this node will get the same module.
  if (
    method !== undefined &&
    (type === undefined || !(type.hasMethod(method) || [hookMessage, childMessage, parentMessage].includes(method)))
  ) {
    environment.onParked(`messages for method ${method} of type ${target.type}`)
    return 'parked'
  }
  const reply: DeliverReply | undefined =
    method === undefined
      ? { done: messages.length }
      : await send(environment, address, target, { messages, later, tried: timer.tried })

  await loadAndRun(shard, () => {
    const batch = new Batch(environment)
    const done = messages.slice(0, reply?.done ?? 0)
    for (const { sequence, method, args } of done) {
      batch.delete('outbox', address.key(peer, sequence))
      if (!areExpired) continue
      const error = actorErrors.message_expired({ actor: labelOf(target), days: messageMs / day })
      addDeadLetter(environment, batch, actorBehind(address), { source: undeliveredTo(target), method, args }, error)
    }
    const left = environment.records.count('outbox', address.range(peer))
    const tried = reply === undefined ? timer.tried : reply.tried
    // A message that did not fit into this delivery, or was added during it, may be a signal.
    const hasUntried =
      reply?.tried !== undefined && oldestMessages(environment, address, peer, reply.tried, 1).messages.length > 0
    const isPostponed = (reply === undefined || tried !== undefined) && !hasUntried
    const waitMs = isPostponed ? postponementMs(timer.delays) : (reply?.retryMs ?? 0)
    const next = { dueAt: batch.now + waitMs, delays: isPostponed ? timer.delays + 1 : 0, tried }
    // A dead letter may add its `onDeadLetter` message to this same channel.
    const hasMore = areExpired || left > done.length
    batch.setTimer(timerKey, hasMore ? next : undefined)
    batch.write()
    if (hasMore || done.length === 0) return
    const sender = { type: address.type, id: address.id }
    const time = Math.max(...done.map((message) => message.time))
    environment.acknowledgements.addMessage(target, { sender, sequence: done.at(-1)!.sequence, time })
  })
  return 'done'
}

export function isPending({ records }: Environment, request: PendingRequest): boolean {
  return records.has('outbox', new ActorAddress(request).key(peerSuffix(request.receiver), request.sequence))
}

/** The oldest messages from one sender to one receiver that follow the number `after`. Either all of those returned have expired, or none has. */
function oldestMessages(
  { records, owner, runs }: Environment,
  address: ActorAddress,
  peer: string,
  after?: number,
  limit = messagesPerDeliveryMax,
): { messages: Message[]; areExpired: boolean; isHeld: boolean } {
  const reserved = runs.reservations.limitOf(address, peer)
  const messages: Message[] = []
  let areExpired: boolean | undefined
  let bytes = 0
  const range = { ...address.range(peer), ...(after !== undefined && { gte: address.key(peer, after + 1) }), limit }
  for (const { key, header, text } of records.range('outbox', range)) {
    const sequence = sequenceOf(key)
    const isExpired = owner.now() - header.time > messageMs
    areExpired ??= isExpired
    if (isExpired !== areExpired || bytes >= pageBytesMax || sequence > reserved) break
    // See `awaitsReport`.
    if (header.method === childMessage && messages.at(-1)?.holders) break
    messages.push({ ...header, sequence, args: text })
    bytes += text.length
  }
  return { messages, areExpired: areExpired ?? false, isHeld: messages.length === 0 && reserved < Infinity }
}

/** Sends messages to their receiver. Returns undefined if it was unreachable or could not accept the first message. */
async function send(
  { shard, owner }: Environment,
  { type, id }: ActorName,
  target: ActorName,
  delivery: Pick<DeliverRequest, 'messages' | 'later' | 'tried'>,
): Promise<DeliverReply | undefined> {
  // A message must not be sent while a leader change can still undo it.
  if (!owner.settled) await shard.commit()
  const request: DeliverRequest = { kind: 'deliver', ...target, sender: { type, id }, ...delivery }
  try {
    return await callActor<DeliverReply>(shard.router, request, { idempotent: true })
  } catch (error) {
    if (error instanceof OrbitError) return undefined
    throw error
  }
}

/** If a message stalls behind a run, the sender gets its reply at once and asks again later, while the delivery goes on here. */
export function receive(activations: Activations, request: DeliverRequest): Promise<DeliverReply> {
  const { shard } = activations.environment
  return new Promise((resolve, reject) => {
    let isAnswered = false
    const answer = (reply: DeliverReply): void => {
      isAnswered = true
      resolve(reply)
    }
    runMessages(activations, request, answer)
      .then((reply) => (isAnswered ? shard.commit() : resolve(reply)))
      .catch(reject)
  })
}

async function runMessages(
  activations: Activations,
  request: DeliverRequest,
  answer: (reply: DeliverReply) => void,
): Promise<DeliverReply> {
  const { environment } = activations
  const { shard } = environment
  const { clock } = shard
  let endMs = clock.monotonic() + deliveryMs
  const address = new ActorAddress(request)
  const taken = await lastTaken(environment, address, request)
  resume(environment)
  let done = 0
  for (const message of request.messages) {
    if (message.sequence <= taken) {
      done++
      continue
    }
    const guard = new Delivery(environment, address, request.sender, message)
    try {
      const isFirst = !activations.find(address)?.has(guard.identity)
      const result = activations.submit(address, () => guard.job)
      const attempt = typeof result === 'string' ? undefined : activations.find(address)?.attemptOf(guard.identity)
      if (attempt !== undefined && (await Promise.race([attempt.stalled, result])) === true) {
        const reply = { done, tried: await overtake(activations, address, request, message, inboxMs) }
        if (!isFirst) return reply
        answer(reply)
        endMs = Infinity
      }
      await result
    } catch (error) {
      if (!isFailure(error) && done === 0) throw error
      const retryMs = await loadAndRun(shard, () => {
        if (guard.find() !== undefined) return undefined
        return isFailure(error) ? guard.retryMs(error) : 0
      })
      if (retryMs !== undefined) return { done, retryMs }
    }
    resume(environment)
    done++
    if (clock.monotonic() > endMs) break
  }
  return { done }
}

/**
 * The sequence number of the last message that the receiver has taken from this sender. Without a record, an old
 * request may be a delayed copy whose messages were acknowledged and forgotten, which only the sender can tell.
 */
async function lastTaken(environment: Environment, address: ActorAddress, request: DeliverRequest): Promise<number> {
  const { shard, records, owner } = environment
  const { type, id, sender, messages } = request
  const inbox = await loadAndRun(shard, () => records.get('inbox', address.key(peerSuffix(sender))))
  const taken = inbox?.header.sequence ?? 0
  const [{ sequence, time }] = messages
  if (taken > 0 || owner.now() - time < rememberedMs) return taken
  const question = { kind: 'pending', ...sender, receiver: { type, id }, sequence } as const
  if (await callActor<boolean>(shard.router, question, { idempotent: true })) return 0
  // A sender whose first message is gone no longer waits for this reply.
  throw actorErrors.out_of_order({ actor: labelOf(address) })
}

export class Delivery implements Guard, AttemptMark {
  readonly identity: string
  readonly source: string
  readonly dueAt: number
  readonly job: Job
  readonly #environment: Environment
  readonly #address: ActorAddress
  readonly #message: Message
  readonly #key: Buffer
  #draws: Draws | undefined

  constructor(environment: Environment, address: ActorAddress, sender: ActorName, message: Message) {
    this.#environment = environment
    this.#address = address
    this.source = `message from ${labelOf(actorBehind(sender))}`
    this.#message = message
    this.#key = address.key(peerSuffix(sender))
    this.identity = `${this.source} ${message.sequence}`
    this.dueAt = message.time
    this.job = { ...this.#work(), guard: this, mark: this, holders: message.holders, ...message.trace }
  }

  /** The delay between a failed attempt and the next. */
  retryMs(error: OrbitError): number {
    const job = { identity: this.identity, method: this.#message.method }
    return retryDelayMs(this.#environment, this.#address, job, this.#position().attempts, error)
  }

  find(): Outcome | undefined {
    const { sequence, passed } = this.#position()
    return sequence >= this.#message.sequence || passed?.includes(this.#message.sequence) ? { result: '' } : undefined
  }

  draw(fresh: Draws): Draws {
    this.#draws = this.#position().draws ?? fresh
    return this.#draws
  }

  isMarked(): boolean {
    return this.#position().isRunning === true
  }

  setMark(batch: Batch, isMarked: boolean): void {
    this.#update(batch, { isRunning: isMarked || undefined })
  }

  recordResult(batch: Batch): void {
    const { method, args, sequence } = this.#message
    const find = (id: string): StoredRun | undefined => StoredRun.find(this.#environment, batch, this.#address, id)
    if (method === childMessage) {
      const [id, signal, isCancelled = false] = JSON.parse(args)
      const parent = find(id)
      if (parent !== undefined) onChildEnd(parent, signal, isCancelled)
    } else if (method === parentMessage) {
      const [parent] = JSON.parse(args)
      const runs = [...this.#environment.records.range('runs', this.#address.range())]
      const child = runs.find(({ header }) => isSameParent(header.receipt?.parent, parent))
      if (child !== undefined) find(child.key.toString('utf8', this.#address.prefix.length))?.cancel(true)
    }
    const passed = this.#position().passed?.filter((later) => later > sequence)
    batch.put('inbox', this.#key, { sequence, attempts: 0, passed: passed?.length ? passed : undefined }, '', inboxMs)
  }

  recordFailure(batch: Batch, error: OrbitError): void {
    const { method, args } = this.#message
    const { attempts } = this.#position()
    if (isLastAttempt(this.#environment, this.#address.type, method, attempts + 1, error)) {
      addDeadLetter(this.#environment, batch, this.#address, { source: this.source, method, args }, error)
      this.recordResult(batch)
    } else this.#update(batch, { attempts: attempts + 1, isRunning: undefined })
  }

  #update(batch: Batch, change: Partial<Headers['inbox']>): void {
    const old = this.#position()
    batch.put('inbox', this.#key, { ...old, draws: this.#draws ?? old.draws, ...change }, '', inboxMs)
  }

  #work(): Pick<Job, 'kind' | 'method' | 'args'> {
    const { method, args } = this.#message
    if (method === childMessage || method === parentMessage) return { kind: 'hook', method: '', args }
    if (method !== hookMessage) return { kind: 'method', method, args }
    const letter = findDeadLetter(this.#environment, this.#address, JSON.parse(args)[0])
    // If the letter has since been resent or dropped, the empty hook name makes the job do nothing.
    return { kind: 'hook', method: letter === undefined ? '' : 'onDeadLetter', args: packValue([letter]) }
  }

  #position(): Headers['inbox'] {
    return this.#environment.records.get('inbox', this.#key)?.header ?? { sequence: 0, attempts: 0 }
  }
}

/**
 * Lets actors forget the messages and nested calls that cannot be repeated any more, so that their records follow the
 * work that is unacknowledged. A shard collects acknowledgements for a few seconds, and sends them once. If one is
 * lost, the record stays until its own expiry.
 *
 * Invariant: an acknowledgement leaves only after the write that ends the repeats has committed. In a cluster it
 * also waits until every voting replica and the log archive have that write, because the shard may be recovered from
 * any of them.
 */

import { hour, second } from '@orbitkv/base'
import type { Router } from '@orbitkv/routing'
import { restorableUpTo } from '@orbitkv/shard'
import { actorLimits } from '../api/limits.ts'
import { type AcknowledgeRequest, type ActorName, labelOf } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, peerSuffix } from '../storage/keys.ts'
import { callActor, type Environment } from './environment.ts'

type LastMessage = AcknowledgeRequest['messages'][number]

interface Collected {
  readonly receiver: ActorName
  /** By the sender's label, so that a busy channel is acknowledged once. */
  readonly messages: Map<string, LastMessage>
  readonly calls: string[]
}

interface Held {
  readonly all: readonly Collected[]
  readonly count: number
  readonly committedAt: number
  /** The log position that covers their writes, or 0 outside a cluster. */
  readonly position: number
}

/**
 * How long after its time an acknowledged message is still refused from the receiver's own record. The receiver asks
 * the sender about an older message of which it has no record, so this does not depend on their clocks agreeing.
 */
export const rememberedMs = 20 * second
const collectMs = 5 * second
/** This many acknowledgements are sent without further delay. */
const collectedMax = 1000
/** Beyond this many acknowledgements of one worker that wait for a copy, the oldest are sent all the same. */
const heldMax = 200_000
/** How long a message is remembered if its acknowledgement cannot wait for every copy. */
const uncopiedMs = hour
const heldByWorker = new WeakMap<Router, { count: number }>()

export class Acknowledgements {
  readonly #environment: Environment
  #collected = new Map<string, Collected>()
  /** Committed, and waiting for a replica or the log archive. The oldest come first. */
  readonly #held: Held[] = []
  readonly #heldInWorker: { count: number }
  #archivedAt = Number.POSITIVE_INFINITY
  #count = 0
  #sinceMs = 0
  #isDraining = false

  constructor(environment: Environment) {
    this.#environment = environment
    const { router, signal } = environment.shard
    this.#heldInWorker = heldByWorker.get(router) ?? { count: 0 }
    heldByWorker.set(router, this.#heldInWorker)
    signal.addEventListener('abort', () => this.#releaseAll())
  }

  /** Call it after the write that has emptied the sender's outbox for this receiver. */
  addMessage(receiver: ActorName, last: LastMessage): void {
    this.#add(receiver, ({ messages }) => messages.set(labelOf(last.sender), last))
  }

  /** Call it after the write of the caller's outcome. */
  addCall(receiver: ActorName, call: string): void {
    this.#add(receiver, ({ calls }) => calls.push(call))
  }

  tick(): void {
    if (this.#count > 0 && this.#environment.shard.clock.monotonic() - this.#sinceMs >= collectMs) this.#send()
    if (this.#held.length > 0) this.#release()
  }

  /** Stops collecting before a planned change of leader, since the next leader would not know what to acknowledge. */
  drain(): void {
    this.#isDraining = true
    this.#releaseAll()
    if (this.#count > 0) this.#send()
  }

  #add({ type, id }: ActorName, add: (collected: Collected) => unknown): void {
    const { shard } = this.#environment
    const receiver = { type, id }
    const collected = this.#collected.get(labelOf(receiver)) ?? { receiver, messages: new Map(), calls: [] }
    this.#collected.set(labelOf(receiver), collected)
    add(collected)
    if (this.#count++ === 0) this.#sinceMs = shard.clock.monotonic()
    if (this.#count === collectedMax || this.#isDraining) this.#send()
  }

  #send(): void {
    const { shard } = this.#environment
    const all = [...this.#collected.values()]
    this.#collected = new Map()
    this.#count = 0
    const count = all.reduce((sum, { messages, calls }) => sum + messages.size + calls.length, 0)
    const position = shard.replication === undefined ? 0 : shard.store.log.head
    const hold = (): void => {
      this.#held.push({ all, count, committedAt: shard.clock.now(), position })
      this.#heldInWorker.count += count
      if (this.#isDraining || shard.signal.aborted) this.#releaseAll()
      else this.#release()
    }
    shard.commit().then(hold, () => {})
  }

  #releaseAll(): void {
    while (this.#held.length > 0) this.#release(true)
  }

  /** Sends one collection, so that an archive does not release a burst. */
  #release(isForced: boolean = this.#heldInWorker.count > heldMax): void {
    const { shard } = this.#environment
    if (shard.epoch > 0) this.#archivedAt = restorableUpTo(shard) ?? this.#archivedAt
    const [{ all, count, committedAt, position }] = this.#held
    const isCopied = this.#archivedAt > committedAt && position <= (shard.replication?.durableOnAll ?? 0)
    if (!isCopied && !isForced) return
    this.#held.shift()
    this.#heldInWorker.count -= count
    // A receiver counts from the time of the message.
    const timeMin = isCopied ? 0 : shard.clock.now() + uncopiedMs
    for (const { receiver, messages: last, calls } of all) {
      const messages = Array.from(last.values(), (one) => ({ ...one, time: Math.max(one.time, timeMin) }))
      const request = { kind: 'acknowledge', ...receiver, messages, calls } as const
      callActor(shard.router, request, { idempotent: true }).catch(() => {})
    }
  }
}

/** Shortens the life of the acknowledged records. They outlast any copy of a request that is still on its way. */
export function acknowledge(environment: Environment, request: AcknowledgeRequest): void {
  const { records } = environment
  const address = new ActorAddress(request)
  const batch = new Batch(environment)
  for (const { sender, sequence, time } of request.messages) {
    const key = address.key(peerSuffix(sender))
    const inbox = records.get('inbox', key)?.header
    if (inbox?.sequence !== sequence || inbox.attempts > 0 || inbox.isRunning || inbox.draws || inbox.passed) continue
    batch.put('inbox', key, inbox, '', Math.max(0, time - batch.now) + rememberedMs)
  }
  for (const call of request.calls) {
    const key = address.key(call)
    const receipt = records.get('receipts', key)
    if (receipt !== undefined) batch.put('receipts', key, receipt.header, receipt.text, actorLimits.nestedReceiptMs)
  }
  batch.write()
}

/**
 * Keeps the batches of one stream in order while several are in flight.
 *
 * The router retries each call independently, so after a leader change a later batch could reach the new leader first.
 * A batch whose predecessor is unanswered therefore carries the predecessor's index, and the shard refuses the batch
 * unless that is the last one it ran for the stream. A refused batch is sent again once all earlier ones have been
 * answered.
 *
 * Invariant: a shard runs a batch only if all earlier ones for that shard are answered, or its predecessor has run
 * there.
 */

import { assert, hasCode } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import type { Job, Router } from '@orbitkv/routing'
import { realRandomUint32 } from '@orbitkv/runtime'

/** A batch's position in its stream. */
export interface Turn {
  readonly stream: number
  readonly index: number
  /** The index of the batch that must have run just before. */
  readonly after: number | undefined
}

/** Sends a batch to its shard. Resolves to undefined if the shard refuses it as out of order. */
type Send<Value> = (turn: Turn) => Promise<Value | undefined>

interface Sent {
  readonly index: number
  /** Resolves once this batch and all before it have been answered. */
  readonly answered: Promise<unknown>
}

/** The most streams that a shard remembers. Forgetting one is safe: its next batch is refused and sent again. */
const streamsMax = 10_000

/** The sender's side of a stream. The caller limits the number of batches in progress. */
export class Pipeline {
  readonly #router: Pick<Router, 'slots'>
  readonly #stream = realRandomUint32() * 2 ** 20 + (realRandomUint32() >>> 12)
  /** The most recently sent batch, for each shard that has batches in flight. */
  readonly #newest = new Map<number, Sent>()
  #sentCount = 0
  /** The version of the slot map that assigned the batches in flight to their shards. */
  #mapVersion = 0
  #wasRefused = false
  #waitingCount = 0
  #waiting: Promise<unknown> = Promise.resolve()

  constructor(router: Pick<Router, 'slots'>) {
    this.#router = router
  }

  /** Starts a batch after those before it. `start` must call `send` for each of its shards before it returns. */
  run<Value>(start: () => Promise<Value>, job?: Job): Promise<Value> {
    if (this.#waitingCount === 0 && !this.#mustDrain) return this.#start(start)
    this.#waitingCount++
    job?.noteWait()
    const started = this.#waiting.then(async () => {
      if (this.#mustDrain) await Promise.all(Array.from(this.#newest.values(), ({ answered }) => answered))
      this.#waitingCount--
      return { reply: this.#start(start) }
    })
    this.#waiting = started.catch(() => {})
    return started.then(({ reply }) => reply)
  }

  /** Sends one shard's part of a batch. `recover` handles its failure, and may send it to other shards. */
  send<Value>(shard: number, send: Send<Value>, recover: (error: unknown) => Value | Promise<Value>): Promise<Value> {
    const previous = this.#newest.get(shard)
    const index = ++this.#sentCount
    const reply = this.#sendInTurn(send, index, previous).catch(recover)
    const answered = Promise.allSettled([previous?.answered, reply]).then(() => {
      if (this.#newest.get(shard)?.index === index) this.#newest.delete(shard)
    })
    this.#newest.set(shard, { index, answered })
    return reply
  }

  /**
   * Whether new batches must wait until those in flight are answered. After a refusal or a slot map change, sending
   * them at once would get them refused or reordered.
   */
  get #mustDrain(): boolean {
    return this.#newest.size > 0 && (this.#wasRefused || this.#router.slots.version !== this.#mapVersion)
  }

  #start<Value>(start: () => Promise<Value>): Promise<Value> {
    this.#wasRefused = false
    this.#mapVersion = this.#router.slots.version
    return start()
  }

  async #sendInTurn<Value>(send: Send<Value>, index: number, previous: Sent | undefined): Promise<Value> {
    const stream = this.#stream
    if (previous !== undefined) {
      const value = await send({ stream, index, after: previous.index }).catch((error: unknown) => {
        if (!hasCode(error, 'routing.wrong_shard')) throw error
      })
      if (value !== undefined) return value
      this.#wasRefused = true
      await previous.answered
    }
    const value = await send({ stream, index, after: undefined })
    assert(value !== undefined, 'a batch without a predecessor is never out of turn')
    return value
  }
}

/** The shard's side of a pipeline: refuses batches that arrive out of order. */
export class TurnGate {
  /** The index of the last batch that ran in each stream, with the least recently used stream first. */
  readonly #lastIndexes = new Map<number, number>()

  /**
   * Returns whether the batch is next in its stream. If so, it is recorded as run, and the caller must run it at once.
   */
  admits({ stream, index, after }: Turn): boolean {
    const lastIndexes = this.#lastIndexes
    if (after !== undefined && after !== lastIndexes.get(stream)) return false
    Loads.stage(() => {
      lastIndexes.delete(stream)
      lastIndexes.set(stream, index)
      if (lastIndexes.size > streamsMax) lastIndexes.delete(lastIndexes.keys().next().value!)
    })
    return true
  }
}

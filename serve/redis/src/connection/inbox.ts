/**
 * Coalesces replies from other workers, and the local replies queued behind them, into one write per client.
 *
 * Invariant: code that adds replies calls `flush` before it returns to the event loop and before anything else is sent to a
 * client, so nothing overtakes the replies buffered here.
 */

import type { BufferPool } from '../protocol/buffers.ts'
import { Copier } from '../protocol/copier.ts'
import { OutputLimitReached, type OutputLimits, ReplyWriter } from '../protocol/reply.ts'
import type { ReplySlotClient } from './reply-slot.ts'

export class Inbox {
  readonly #writer: ReplyWriter<ReplySlotClient>
  readonly #limits: OutputLimits
  readonly #woken = new Set<ReplySlotClient>()
  readonly #onFailure: (client: ReplySlotClient, error: unknown) => void
  readonly #fromLane = new Copier()
  readonly #fromLocal = new Copier()
  /** The client whose replies are being appended. */
  #current: ReplySlotClient | undefined
  #isFlushing = false

  constructor(
    pool: BufferPool,
    limits: OutputLimits,
    stats: { errorReplies: number },
    onFailure: (client: ReplySlotClient, error: unknown) => void,
  ) {
    this.#writer = new ReplyWriter(pool, limits, stats)
    this.#limits = limits
    this.#onFailure = onFailure
  }

  add(client: ReplySlotClient, bytes: Uint8Array, start: number, end: number, origin: 'lane' | 'local'): void {
    if (client !== this.#current) {
      this.#endRun()
      this.#writer.begin(client)
      this.#current = client
    }
    try {
      this.#writer.copy(bytes, start, end, origin === 'lane' ? this.#fromLane : this.#fromLocal)
    } catch (error) {
      this.#endRun()
      this.#onFailure(client, error)
    }
  }

  #endRun(): void {
    if (this.#current !== undefined) this.#writer.end()
    this.#current = undefined
  }

  /**
   * Counts reply bytes that are buffered behind earlier replies toward the client's output limit, and fails the client
   * if it exceeds that limit.
   */
  keep(client: ReplySlotClient, bytes: number): void {
    client.outputBytes += bytes
    if (client.outputBytes > this.#limits.outputBytesMax) this.#onFailure(client, new OutputLimitReached())
  }

  /** Schedules the client to resume at the next flush. */
  wake(client: ReplySlotClient): void {
    this.#woken.add(client)
  }

  abort(client: ReplySlotClient, error: Error): void {
    this.#onFailure(client, error)
  }

  flush(): void {
    this.#endRun()
    if (this.#isFlushing || (this.#writer.slices.count === 0 && this.#woken.size === 0)) return
    this.#isFlushing = true
    const { slices } = this.#writer
    // Sending may close a client, but that adds no slices here, so the count is stable.
    for (let i = 0; i < slices.count; i++) {
      const owner = slices.owners[i]
      owner.emit(slices.chunks[i], slices.starts[i], slices.ends[i])
      this.#woken.add(owner)
    }
    slices.count = 0
    this.#isFlushing = false
    for (const client of this.#woken) client.proceed()
    this.#woken.clear()
  }
}

/**
 * Slows publishers down while another server is behind with their messages.
 *
 * A server that goes on replying gets every message. One that has fallen silent holds up nobody, and misses the messages
 * beyond the limit of its lane.
 */

import { MiB } from '@orbitkv/base'
import type { Lane } from './lane.ts'

const silentMsMax = 3000
/** Bounds the messages whose publisher cannot wait, such as those of one script, or the notifications of expired keys. */
const excessBytesMax = 256 * MiB

export class MessageBacklog {
  /** The lanes that are over their limits, with those limits in bytes. */
  readonly #full = new Map<Lane, number>()
  #publishers = new WeakSet<object>()
  #room: PromiseWithResolvers<void> | undefined

  /** Resolves when publishers may go on. It is undefined if they need not wait. */
  get room(): Promise<void> | undefined {
    return this.#room?.promise
  }

  /** Whether a lane may take another message. Beyond `bytesMax` of unsent messages, publishers have to wait for it. */
  admits(lane: Lane, bytesMax: number): boolean {
    if (lane.unsentBytes < bytesMax) return true
    if (lane.silentMs >= silentMsMax) return false
    this.#full.set(lane, bytesMax)
    this.#room ??= Promise.withResolvers()
    return lane.unsentBytes < bytesMax + excessBytesMax
  }

  /** Notes a connection whose script, transaction or write has published a message. */
  notePublisher(session: object): void {
    if (this.#room !== undefined) this.#publishers.add(session)
  }

  isPublisher(session: object): boolean {
    return this.#publishers.has(session)
  }

  /** Call it when a lane has replied, has closed or has stayed silent. */
  update(): void {
    if (this.#room === undefined) return
    for (const [lane, bytesMax] of this.#full)
      if (lane.unsentBytes < bytesMax || lane.silentMs >= silentMsMax) this.#full.delete(lane)
    if (this.#full.size > 0) return
    this.#room.resolve()
    this.#room = undefined
    this.#publishers = new WeakSet()
  }
}

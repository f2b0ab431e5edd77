/**
 * Keeps a run's messages to one receiver in the order in which it sent them, although each step commits its own.
 *
 * If a message commits while a running step has an earlier one, the earlier one gets its sequence number at once, as a *reservation*.
 * The channel delivers nothing beyond that number until the step has committed its message under it, or has failed.
 *
 * Invariant: a reservation lasts no longer than its turn. It needs no record, since a step that loses its turn sends anew.
 */

import type { SentMessage } from '../code.ts'
import { labelOf } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import { type ActorAddress, peerSuffix } from '../storage/keys.ts'
import { addMessage } from '../storage/outbox.ts'
import type { Records } from '../storage/records.ts'

type RoutedMessage = SentMessage & { readonly sender: ActorAddress; readonly holders?: readonly string[] }

interface Reservation {
  readonly channel: string
  readonly sequence: number
}

interface Channel {
  readonly sequences: Set<number>
  onFreed?: (() => void) | undefined
}

export class Reservations {
  readonly #ofTurns = new Map<object, ReadonlyMap<number, Reservation>>()
  readonly #channels = new Map<string, Channel>()

  /** Adds the messages of a turn to a batch, and ends those of its reservations that they do not keep. */
  addMessages(batch: Batch, records: Records, turn: object, messages: readonly RoutedMessage[]): void {
    const known = this.#ofTurns.get(turn)
    const kept = new Map<number, Reservation>()
    for (const message of messages) {
      const { reservation = -1, isPending, target, sender } = message
      const sequence = known?.get(reservation)?.sequence ?? batch.nextSequence()
      if (isPending) kept.set(reservation, { channel: channelOf(sender, peerSuffix(target)), sequence })
      else addMessage(batch, records, sender, message, sequence)
    }
    if (known !== undefined || kept.size > 0) batch.afterWrite(() => this.#replace(turn, kept))
  }

  onTurnEnded(turn: object): void {
    if (this.#ofTurns.has(turn)) this.#replace(turn, new Map())
  }

  /** A channel may deliver the messages below this sequence number. */
  limitOf(sender: ActorAddress, peer: string): number {
    if (this.#channels.size === 0) return Infinity
    return Math.min(...(this.#channels.get(channelOf(sender, peer))?.sequences ?? []))
  }

  /** Calls `onFreed` once, when a reservation of the channel ends. */
  watch(sender: ActorAddress, peer: string, onFreed: () => void): void {
    this.#channels.get(channelOf(sender, peer))!.onFreed = onFreed
  }

  #replace(turn: object, kept: ReadonlyMap<number, Reservation>): void {
    for (const { channel, sequence } of kept.values()) {
      if (!this.#channels.has(channel)) this.#channels.set(channel, { sequences: new Set() })
      this.#channels.get(channel)!.sequences.add(sequence)
    }
    for (const [reservation, { channel: name, sequence }] of this.#ofTurns.get(turn) ?? []) {
      if (kept.has(reservation)) continue
      const channel = this.#channels.get(name)!
      channel.sequences.delete(sequence)
      channel.onFreed?.()
      channel.onFreed = undefined
      if (channel.sequences.size === 0) this.#channels.delete(name)
    }
    if (kept.size === 0) this.#ofTurns.delete(turn)
    else this.#ofTurns.set(turn, kept)
  }
}

function channelOf(sender: ActorAddress, peer: string): string {
  return `${labelOf(sender)}\0${peer}`
}

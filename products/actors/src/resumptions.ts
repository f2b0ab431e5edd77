/**
 * Remembers the callers of the HTTP streams that have just lost their requests, so that `authenticate` can be told that the next one is
 * a repetition. A mount ends such a request each minute.
 *
 * Invariant: a caller is passed on only to a sender that would share a remembered result of `authenticate` with it anyway.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { digest } from './digest.ts'
import { type ActorName, labelOf, type Sender } from './protocol.ts'

const rememberedMs = 5 * second
const rememberedMax = 10_000

export class Resumptions {
  readonly #clock: Clock
  /** The oldest is first. */
  readonly #ended = new Map<string, { readonly caller: string; readonly untilMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(actor: ActorName, sender: Sender, caller: string): void {
    if (sender.headers === undefined) return
    const key = keyOf(actor, sender)
    this.#ended.delete(key)
    this.#ended.set(key, { caller, untilMs: this.#clock.monotonic() + rememberedMs })
    this.#forgetOld()
  }

  find(actor: ActorName, sender: Sender): string | undefined {
    this.#forgetOld()
    return this.#ended.size === 0 ? undefined : this.#ended.get(keyOf(actor, sender))?.caller
  }

  #forgetOld(): void {
    for (const [key, { untilMs }] of this.#ended) {
      if (untilMs > this.#clock.monotonic() && this.#ended.size <= rememberedMax) return
      this.#ended.delete(key)
    }
  }
}

function keyOf(actor: ActorName, { credentials, user, connection, headers }: Sender): string {
  return digest(JSON.stringify([labelOf(actor), credentials, user, connection, headers]))
}

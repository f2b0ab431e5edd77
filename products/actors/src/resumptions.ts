/**
 * Remembers the callers of the HTTP streams that have just lost their requests, so that `authenticate` can be told that the next one is
 * a repetition. A mount ends such a request each minute.
 *
 * Invariant: a caller is passed on only to a request that has the random secret of its stream. Equal headers prove nothing, since
 * two guests may have them.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { digest } from './digest.ts'
import { type ActorName, labelOf, type Sender } from './protocol.ts'

const rememberedMs = 5 * second
const rememberedMax = 10_000

/** Identifies a stream with its login. It is undefined if the stream cannot be resumed as a repetition. */
export function resumptionKeyOf(actor: ActorName, sender: Sender, secret: string | undefined): string | undefined {
  const { credentials, user, connection, headers } = sender
  if (secret === undefined || headers === undefined) return undefined
  return digest(JSON.stringify([labelOf(actor), secret, credentials, user, connection, headers]))
}

export class Resumptions {
  readonly #clock: Clock
  /** The oldest is first. */
  readonly #ended = new Map<string, { readonly caller: string; readonly untilMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(key: string, caller: string): void {
    this.#ended.delete(key)
    this.#ended.set(key, { caller, untilMs: this.#clock.monotonic() + rememberedMs })
    this.#forgetOld()
  }

  find(key: string): string | undefined {
    this.#forgetOld()
    return this.#ended.get(key)?.caller
  }

  #forgetOld(): void {
    for (const [key, { untilMs }] of this.#ended) {
      if (untilMs > this.#clock.monotonic() && this.#ended.size <= rememberedMax) return
      this.#ended.delete(key)
    }
  }
}

/**
 * The nested calls that a stored run has sent since its last checkpoint. After a crash its method makes them again, and they take
 * effect once only if their arguments are the same. Other calls may have changed what those were computed from.
 */

import { digest } from '../digest.ts'
import type { SentCall } from '../journal-types.ts'

const callsMax = 1000
const digestChars = 8

export class SentCalls {
  readonly all: SentCall[]
  /** The calls of earlier turns that this one has not made yet. */
  readonly #missing: SentCall[]

  constructor(earlier: readonly SentCall[] = []) {
    this.all = [...earlier]
    this.#missing = [...earlier]
  }

  /**
   * Returns false if the call takes the place of one with other arguments. A call `isOrdered` if no reply was outstanding when it
   * was sent, so that no new call can come before it, whatever the order of the replies.
   */
  add(calleeText: string, argsText: string, isOrdered: boolean): boolean {
    const callee = digest(calleeText).slice(0, digestChars)
    const args = digest(argsText).slice(0, digestChars)
    const index = this.#missing.findIndex((call) => call.callee === callee && call.args === args)
    if (index >= 0) this.#missing.splice(index, 1)
    else if (this.#missing.some((call) => call.callee === callee && call.isOrdered)) return false
    else if (this.all.length < callsMax) this.all.push({ callee, args, isOrdered })
    return true
  }
}

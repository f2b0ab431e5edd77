/**
 * The nested calls that a stored run has sent since its last checkpoint. After a crash its method makes them again, and they take
 * effect once only if their arguments are the same. Other calls may have changed what those were computed from.
 */

import { digest } from '../digest.ts'
import type { NestedCall, SentCall } from '../journal-types.ts'
import { calleeOf } from './call-places.ts'

export const callsMax = 1000
const digestChars = 8

export class SentCalls {
  readonly all: SentCall[]
  /** The calls of earlier turns that this one has not sent yet, and those that its method has not even made. */
  readonly #missing: SentCall[]
  readonly #unmade: SentCall[]
  /** Whether earlier turns may have sent more calls than are stored. */
  readonly #isTruncated: boolean
  /** The calls that may be repetitions without being in `#unmade`. They are limited, since a loop can make any number. */
  #doubtfulCalls = 0

  constructor(earlier: readonly SentCall[] = []) {
    this.all = [...earlier]
    this.#missing = [...earlier]
    this.#unmade = [...earlier]
    this.#isTruncated = earlier.length === callsMax
  }

  get expectsMore(): boolean {
    return (this.#unmade.length > 0 || this.#isTruncated) && this.#doubtfulCalls < callsMax
  }

  /** Returns whether an earlier turn may have sent this call. Identical calls can change their order, so each of them may be one. */
  onMade(calleeText: string, argsText: string): boolean {
    const callee = shortDigest(calleeText)
    const args = shortDigest(argsText)
    if (take(this.#unmade, callee, args)) return true
    const mayRepeat = this.#isTruncated || this.all.some((call) => call.callee === callee && call.args === args)
    if (mayRepeat) this.#doubtfulCalls++
    return mayRepeat
  }

  /**
   * A call is `changed` if it takes the place of one with other arguments, and `unrecorded` if there is no room for it and none like it
   * is stored. A call `isOrdered` if no reply was outstanding when it was sent, so that no new call can come before it, whatever the
   * order of the replies.
   */
  add(calleeText: string, argsText: string, isOrdered: boolean): 'added' | 'changed' | 'unrecorded' {
    const callee = shortDigest(calleeText)
    const args = shortDigest(argsText)
    if (take(this.#missing, callee, args)) return 'added'
    if (this.#missing.some((call) => call.callee === callee && call.isOrdered)) return 'changed'
    if (this.all.length < callsMax) this.all.push({ callee, args, isOrdered })
    else if (!this.all.some((call) => call.callee === callee && call.args === args)) return 'unrecorded'
    return 'added'
  }
}

/** How many of the calls have this callee and these arguments. */
export function countSent(calls: readonly SentCall[], call: NestedCall): number {
  const callee = shortDigest(calleeOf(call))
  const args = shortDigest(call.args)
  return calls.filter((one) => one.callee === callee && one.args === args).length
}

function shortDigest(text: string): string {
  return digest(text).slice(0, digestChars)
}

function take(calls: SentCall[], callee: string, args: string): boolean {
  const index = calls.findIndex((call) => call.callee === callee && call.args === args)
  if (index >= 0) calls.splice(index, 1)
  return index >= 0
}

/**
 * Updates a run's state in place at each step, since its method may hold parts of the state in variables. A part that
 * has no counterpart in the new state is frozen, so that a change to it fails instead of being lost.
 *
 * Invariant: only objects that were decoded from a stored state are changed or frozen, never those of the user's code.
 */

import { isDeepStrictEqual } from 'node:util'

type Members = Record<string, unknown>

export class HeldState {
  /** The decoded objects of the current state. */
  #own = new Set<unknown>()

  /** Returns `fresh`, or `old` after it has been made equal to that. */
  update(old: unknown, fresh: unknown): unknown {
    const unmatched = this.#own
    this.#own = new Set()
    const state = this.#merge(old, fresh, unmatched)
    for (const part of unmatched) Object.freeze(part)
    return state
  }

  #merge(old: unknown, fresh: unknown, unmatched: Set<unknown>): unknown {
    const isList = Array.isArray(fresh)
    if (!isList && Object.prototype.toString.call(fresh) !== '[object Object]') return fresh
    const isKept = Array.isArray(old) === isList && Object.isExtensible(old) && unmatched.delete(old)
    const before: Members = isKept ? { ...(old as Members) } : {}
    const target = (isKept ? old : fresh) as Members
    if (isKept && isList) (old as unknown[]).length = 0
    else if (isKept) for (const name of Object.keys(before)) delete target[name]
    for (const [name, member] of Object.entries(fresh as Members)) {
      const held = !isList || isSameElement(before[name], member) ? before[name] : undefined
      const value = this.#merge(held, member, unmatched)
      Object.defineProperty(target, name, { value, writable: true, enumerable: true, configurable: true })
    }
    this.#own.add(target)
    return target
  }
}

/** Other calls may have moved the elements of a list, so a position alone does not identify one. */
function isSameElement(old: unknown, fresh: unknown): boolean {
  const { id } = Object(old)
  return (id !== undefined && id === Object(fresh).id) || isDeepStrictEqual(old, fresh)
}

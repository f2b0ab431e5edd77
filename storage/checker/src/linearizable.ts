/**
 * Checks the linearizability of one object: whether its operations can be ordered, each between its call and its return, so
 * that the model gives the observed responses. It is the search of Wing and Gong (1993), with the memoization of Lowe
 * (2017). Values need not be unique, but the time can be exponential in the number of concurrent operations, so use it on
 * small histories, one object at a time.
 */

export interface ObjectOperation<Call> {
  readonly call: Call
  readonly startedAt: number
  /** Infinity if there was no response, in which case it may take effect at any later time. */
  readonly endedAt: number
}

export interface ObjectModel<Call, State extends string | number | undefined> {
  readonly initial: State
  /** The state after a call, or undefined if its observed response is impossible in this state. */
  step(state: State, call: Call): { readonly state: State } | undefined
  /** Whether a call changes no state in which it is possible. The search then tries only one order of concurrent reads. */
  isRead?(call: Call): boolean
}

interface Event {
  readonly operation: number
  readonly isReturn: boolean
}

export function isLinearizable<Call, State extends string | number | undefined>(
  operations: readonly ObjectOperation<Call>[],
  model: ObjectModel<Call, State>,
): boolean {
  const events = eventsOf(operations)
  // A doubly linked list of the remaining events. The last index is the sentinel for both ends.
  const end = events.length
  const next = Int32Array.from({ length: end + 1 }, (_, i) => (i === end ? 0 : i + 1))
  const previous = Int32Array.from({ length: end + 1 }, (_, i) => (i === 0 ? end : i - 1))
  const returnOf = new Int32Array(operations.length)
  for (const [at, { operation, isReturn }] of events.entries()) if (isReturn) returnOf[operation] = at
  const remove = (at: number): void => {
    next[previous[at]] = next[at]
    previous[next[at]] = previous[at]
  }
  const restore = (at: number): void => {
    next[previous[at]] = at
    previous[next[at]] = at
  }
  const done = new Uint16Array(Math.ceil(operations.length / 16) + 1)
  const flip = (operation: number): void => {
    done[operation >>> 4] = done[operation >>> 4] ^ (1 << (operation & 15))
  }
  const seen = new Set<string>()
  const path: { readonly at: number; readonly state: State }[] = []
  let { initial: state } = model
  let at = next[end]
  while (next[end] !== end) {
    const event = at === end ? undefined : events[at]
    if (event !== undefined && !event.isReturn) {
      const { operation } = event
      const after = model.step(state, operations[operation].call)
      if (after !== undefined) {
        flip(operation)
        const configuration = `${String.fromCharCode(...done)}${after.state}`
        if (!seen.has(configuration)) {
          seen.add(configuration)
          path.push({ at, state })
          state = after.state
          remove(at)
          remove(returnOf[operation])
          at = next[end]
          continue
        }
        flip(operation)
      }
      at = next[at]
      continue
    }
    // An operation returned before it was linearized, so backtrack.
    const last = path.pop()
    if (last === undefined) return false
    const { operation } = events[last.at]
    restore(returnOf[operation])
    restore(last.at)
    flip(operation)
    state = last.state
    // A read that is possible now loses nothing by going first, so no other choice can succeed where it has failed.
    at = model.isRead?.(operations[operation].call) ? end : next[last.at]
  }
  return true
}

function eventsOf(operations: readonly ObjectOperation<unknown>[]): Event[] {
  const events = operations.flatMap(({ startedAt, endedAt }, operation) => [
    { operation, isReturn: false, at: startedAt },
    { operation, isReturn: true, at: endedAt },
  ])
  // At equal times calls sort first. Operations without a response return last.
  return events.sort((a, b) => (a.at === b.at ? Number(a.isReturn) - Number(b.isReturn) : a.at - b.at))
}

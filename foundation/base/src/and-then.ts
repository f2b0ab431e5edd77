/** Steps that usually finish at once, and return a promise only if they must wait. */

export type Eventually<Value> = Value | Promise<Value>

/** Calls `next` with the value: now, or once its promise has resolved. */
export function andThen<Value, Next>(
  value: Eventually<Value>,
  next: (value: Value) => Eventually<Next>,
): Eventually<Next> {
  return value instanceof Promise ? value.then(next) : next(value)
}

/** Runs a step, and calls `end` once it has succeeded or failed. */
export function andFinally<Value>(step: () => Eventually<Value>, end: () => void): Eventually<Value> {
  const result = orRejected(step)
  if (result instanceof Promise) return result.finally(end)
  end()
  return result
}

/** Runs a step, and turns what it throws into a rejection. */
export function orRejected<Value>(step: () => Eventually<Value>): Eventually<Value> {
  try {
    return step()
  } catch (error) {
    return Promise.reject(error)
  }
}

/** Helpers for the promises that a turn exchanges with a method. */

export function isThenable(value: unknown): boolean {
  return typeof value === 'object' && value !== null && typeof Object(value).then === 'function'
}

/** Each is a new promise, so that what waits for it can be collected. */
export function never(): Promise<never> {
  return new Promise(() => {})
}

export function ignore(): void {}

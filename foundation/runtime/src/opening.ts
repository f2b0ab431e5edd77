/**
 * Reports how far the stores of this thread have opened, so that a server can log it and a command can draw it, however
 * deep in their work a store is opened.
 */

export interface Opening {
  /** The store's directory. */
  readonly path: string
  readonly phase: 'loading the checkpoint' | 'replaying the log'
  /** The first report of a phase has 0. A phase that meets damage may end before `bytesTotal`. */
  readonly bytesDone: number
  readonly bytesTotal: number
}

const listeners = new Set<(opening: Opening) => void>()

export function noteOpening(opening: Opening): void {
  for (const listener of listeners) listener(opening)
}

/** Returns a function that unsubscribes. The listener runs in the middle of recovery, so it must not throw or use a store. */
export function onOpening(listener: (opening: Opening) => void): () => void {
  listeners.add(listener)
  return () => void listeners.delete(listener)
}

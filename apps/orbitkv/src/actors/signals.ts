/**
 * Runs work between SIGTERM or SIGINT and what that signal would have done. Next.js exits as soon as its requests have
 * ended, which would cut a step short, and Node cannot make one listener wait for another. So the listeners that exist
 * at the start are set aside, and called afterwards.
 */

import { realClock } from '@orbitkv/runtime'

const signals = ['SIGTERM', 'SIGINT'] as const
/** The time for the last replies to be written, where nothing else closes the server. */
const replyMs = 100

const drains = new Set<() => Promise<void>>()
const setAside = new Map<NodeJS.Signals, NodeJS.SignalsListener[]>()
let isDraining = false

/** `drain` must limit its own time. Returns a function that undoes it. */
export function beforeSignals(drain: () => Promise<void>): () => void {
  for (const signal of signals.filter((one) => !setAside.has(one))) {
    const listeners = process.rawListeners(signal) as NodeJS.SignalsListener[]
    setAside.set(signal, listeners)
    process.prependListener(signal, onSignal)
    for (const listener of listeners) process.off(signal, listener)
  }
  drains.add(drain)
  return () => drains.delete(drain) && drains.size === 0 && !isDraining && restoreListeners()
}

async function onSignal(signal: NodeJS.Signals): Promise<void> {
  // A launcher may forward a signal that its child has also received.
  if (isDraining) return
  isDraining = true
  const earlier = setAside.get(signal) ?? []
  const isFatal = earlier.length === 0 && process.listenerCount(signal) === 1
  await Promise.all(Array.from(drains, (drain) => drain()))
  if (isFatal) await realClock.sleep(replyMs)
  isDraining = false
  restoreListeners()
  for (const listener of earlier) listener.call(process, signal)
  if (isFatal) process.kill(process.pid, signal)
}

function restoreListeners(): void {
  for (const [signal, listeners] of setAside) {
    for (const listener of listeners.toReversed()) process.prependListener(signal, listener)
    process.off(signal, onSignal)
  }
  setAside.clear()
}

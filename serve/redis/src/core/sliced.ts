/**
 * Support for read-only commands whose reply may be large.
 *
 * Such a command is a generator. It first runs like any other command. If it takes more than `stepsAtOnceMax` steps,
 * its partial reply is discarded and it runs again on a snapshot of the same state, one time slice at a time
 * (server/long-replies.ts).
 */

import type { Call } from './command.ts'

/**
 * Tells a command when to yield. After a `yield`, record views read earlier are invalid, but open iterators remain
 * usable.
 */
export interface Pace {
  /** Counts one element and its bytes. Returns true if the command should yield. */
  isOver(bytes: number): boolean
}

export type Steps = Generator<void, void, void>
export type SlicedCommand = (call: Call, pace: Pace) => Steps

export interface LongReplies {
  /**
   * Arranges for the running command's reply to be built in the background. Returns false if it must be built
   * synchronously, as in a transaction.
   */
  tryStart(call: Call, command: SlicedCommand): boolean
}

/** The work that a command may do before its reply counts as large. Each element and each KiB is one step. */
const stepsAtOnceMax = 2048

class FirstSlice implements Pace {
  stepsLeft = stepsAtOnceMax

  isOver(bytes: number): boolean {
    this.stepsLeft -= 1 + (bytes >> 10)
    return this.stepsLeft < 0
  }
}

export function sliced(command: SlicedCommand): (call: Call) => void {
  return (call) => {
    const { stats } = call.server
    const { keyspaceHits, keyspaceMisses } = stats
    const pace = new FirstSlice()
    for (const _ of command(call, pace)) {
      if (call.longReplies.tryStart(call, command)) {
        // The command will run again from the start, so undo the hits and misses that this attempt counted.
        Object.assign(stats, { keyspaceHits, keyspaceMisses })
        return
      }
      pace.stepsLeft = Number.POSITIVE_INFINITY
    }
  }
}

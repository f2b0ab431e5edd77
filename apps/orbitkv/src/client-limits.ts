/** The limits of calls to remote actors. This file imports nothing, so that a bundler puts each value in the place of its name. */

/** A mailbox of the default size takes a full window. */
export const windowMax = 1000
export const windowMin = 8
/** A full window widens after this long without a success, since its calls may be waiting for one behind them. */
export const stallMs = 250
/** The longest time for which a call waits for another caller's subscription to open. */
export const strangerMsMax = 250
export const purgeTimeoutMs = 300_000

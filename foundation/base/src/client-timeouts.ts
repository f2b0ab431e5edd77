/** The client's default timeouts. A server reads them too, to tell how much time a refused caller has left. */

/** Covers all attempts of a call. */
export const callTimeoutMsDefault = 15_000
export const attemptTimeoutMsDefault = 5000
/** The fraction of a timeout given to the server. The server times out first, so that its error can name the cause. */
export const serverShareOfTimeout = 0.8

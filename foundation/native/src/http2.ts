/**
 * Types for the addon's HTTP/2 sessions (c/http2.c), which run the server's side of the protocol between memory buffers.
 *
 * `receive` and `send` fill an array of events, with four numbers for each: its kind, its stream, and two more. The first four
 * numbers are a summary instead: the count of events, and the position that the call reached in its input or output.
 */

export const http2Event = {
  /** A header block has ended. The numbers are the span of its last names and values in `text`, each followed by a zero byte. */
  headers: 0,
  /** As `headers`, for a block that has not ended. If the block is then refused, no event says so. */
  partOfHeaders: 1,
  /** The numbers are the span of the payload in the input. */
  data: 2,
  /** The client has ended its request. */
  end: 3,
  /** The caller must fill this span of the output with the next bytes that the stream has offered. */
  gap: 4,
  /** The headers that end a response are in the output. */
  finished: 5,
  closed: 6,
  /** Also reports an empty DATA frame that does not end its stream. */
  invalidFrame: 7,
  pingAck: 8,
  /** The client sent GOAWAY. The first number is its error code. */
  goAway: 9,
} as const

export const http2Outcome = {
  done: 0,
  /** A buffer is full. Handle the events and call again, even if no input is left. */
  more: 1,
  /** The session has nothing left to read or write. Only `send` returns it. */
  over: 2,
  /** The events are invalid, and the session can only be closed. */
  failed: 3,
} as const

/** A function that names a stream which has closed does nothing. */
export interface Http2Binding {
  /**
   * Returns a session, or -1 if out of memory. It is freed by `close` or at thread exit. The limits are, in this order: the open
   * streams, the windows of a stream and of the connection, the burst and the rate a second of the client's resets, and the
   * fields and bytes of a header block. A stream whose headers exceed theirs is reset.
   */
  open(limits: Int32Array): number
  /** The session's number may then be reused. */
  close(session: number): void
  /** The open sessions of this thread. */
  sessionCount(): number
  /** `text` needs 256 KiB. Nine bytes of input can cause three events, and the session fails if they do not fit. */
  receive(
    session: number,
    input: Uint8Array,
    start: number,
    length: number,
    text: Uint8Array,
    events: Int32Array,
  ): number
  /** Writes frames into `output` from `start`. Three quarters of `events` must hold an event for each open stream. */
  send(session: number, start: number, output: Uint8Array, events: Int32Array): number
  /** Queues headers or trailers: up to 16 names and values, each followed by a zero byte. They overtake offered data. */
  headers(session: number, stream: number, fields: Uint8Array, isLast: 0 | 1): void
  /** Announces bytes to send, which `gap` events ask for as the windows allow. A stream has one offer at a time. */
  offer(session: number, stream: number, length: number, isLast: 0 | 1): void
  /** Reopens a stream's window by bytes that have been read. */
  consume(session: number, stream: number, length: number): void
  /** Also discards what the stream has queued or offered. */
  reset(session: number, stream: number, code: number): void
  /** Queues GOAWAY, which names the last stream that has been received. */
  goAway(session: number, code: number): void
  /** Queues the GOAWAY that only tells the client to open no more streams. Those that are on their way are still received. */
  announceEnd(session: number): void
  /** Queues a PING, which overtakes the other queued frames. */
  ping(session: number): void
  /** How much data the client's window for the whole connection still admits. */
  windowBytes(session: number): number
}

/** Whether c/nghttp2.h describes this version of the library. 1.61 was the first to limit CONTINUATION frames. */
export function isSupportedNghttp2(version: string | undefined): boolean {
  const [major, minor = 0] = (version ?? '').split('.').map(Number)
  return major === 1 && minor >= 61
}

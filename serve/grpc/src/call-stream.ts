/**
 * One request and its response, as a call sees them. The implementations are in node-streams.ts, for node:http2 and HTTP/1,
 * and in native-stream.ts, for the addon.
 */

/** Headers or trailers by lower-case name. A response's headers start with `:status`. They must not change once they are sent. */
export type Fields = Readonly<Record<string, string | number>>

/** No method may throw. */
export interface StreamListener {
  onData(chunk: Buffer): void
  /** The request is complete. */
  onEnd(): void
  /** `unsentBytes` has fallen. */
  onSent(): void
  /** `unsentBytes` has fallen to zero. */
  onDrain(): void
  /** The last event, which HTTP/1 may repeat. The response has been sent, or the stream was reset or lost its connection. */
  onClose(): void
}

export interface CallStream {
  /** Whether the response can still be written. */
  readonly isOpen: boolean
  readonly hasResponded: boolean
  readonly unsentBytes: number
  /** The error code with which it was reset, if any. It means nothing once the socket has been destroyed. */
  readonly resetCode?: number | undefined
  /** Whether its unsent bytes wait for those of other streams, and not for the client to read this one. */
  readonly awaitsTurn?: boolean
  /** A header of the request, including `:method` and `:path`. */
  header(name: string): string | undefined
  /** Must be called at once, and only once. */
  listen(listener: StreamListener): void
  /** Stops the client from sending. What its window still allows may arrive. */
  pause(): void
  resume(): void
  /** A response without trailers also gets a `date`. */
  respond(headers: Fields, hasTrailers: boolean): void
  write(chunk: Uint8Array | string): void
  /**
   * Ends the response. `trailers` are its only headers if it has none yet. After trailers, a request that the client has not
   * ended is reset without an error, because its stream would otherwise stay allocated.
   */
  end(trailers?: Fields, last?: Uint8Array): void
  /** Abandons the stream and its unsent bytes. */
  reset(code: number): void
}

/** Serves a stream that a client has opened. */
export type StreamHandler = (stream: CallStream) => void

export interface Http2Connection {
  /**
   * Sends the two GOAWAY frames of RFC 9113, section 6.8. The first tells the client to open no more streams. The second follows
   * after a round trip, and refuses later ones. Resolves then. The connection closes once the open streams have closed.
   */
  drain(): Promise<void>
}

/** How long `drain` waits for the client to answer its PING. */
export const roundTripMsMax = 500

/** The error codes of RFC 9113 that the server sends. */
export const http2Codes = { none: 0, protocol: 1, internal: 2, refused: 7, cancel: 8, excessiveLoad: 11 } as const

const MiB = 1024 * 1024

/** The limits of a connection that both implementations of HTTP/2 are given. */
export const http2Limits = {
  streamsMax: 20_000,
  streamWindowBytes: MiB,
  connectionWindowBytes: 16 * MiB,
  /** New streams are refused while more is queued on the connection. */
  queuedBytesMax: 512 * MiB,
  /** Clients cancel calls by resetting them, thousands at once when they drop their watches. */
  resetsBurst: 20_000,
  resetsPerSecond: 2000,
  headersMax: 128,
  /** Also counts empty DATA frames that do not end their stream. */
  invalidFramesMax: 1000,
  /** Counts streams that are refused one after another. */
  refusedStreamsMax: 100,
} as const

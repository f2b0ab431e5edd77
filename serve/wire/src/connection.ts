/** The paths, subprotocols and limits of a client's connection. */

export const socketPath = '/v1/connect'
/** Without a WebSocket, one request to this path carries so many streams. */
export const sharedStreamsPath = '/v1/streams'
export const sharedStreamsMax = 100
/** The WebSocket subprotocol, which carries the version. */
export const subprotocol = 'orbitkv.v1'
/** Offered beside `subprotocol`. A server that chooses it takes `operations` frames. */
export const subprotocolV2 = 'orbitkv.v2'
/** A server that chooses this one also takes scans in `operations` frames. The names sort by version. */
export const subprotocolV3 = 'orbitkv.v3'
/** A server that chooses this one also takes the deadline of a write in an `operations` frame. */
export const subprotocolV4 = 'orbitkv.v4'
/** Browsers cannot set headers, so they offer `Authorization` as a second subprotocol: this prefix and its base64url. */
export const authorizationPrefix = 'orbitkv.authorization.'

/** Of a message to the server. A larger request goes over HTTP, where it delays no other. */
export const messageBytesMax = 2_097_152
export const headBytesMax = 65_536
/** The bytes of event bodies that a stream may send before it gets credit. */
export const initialCreditBytes = 262_144
/** The close code that says that no request without a reply was run. */
export const drainedCode = 4000

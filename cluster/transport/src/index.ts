/** Authenticated calls between the nodes of a cluster. */

export type { AppendBody, AppendCaller } from './appends.ts'
export type { BusyNotice } from './busy.ts'
export { decode, decodeFromThread, encode, encodeForThread } from './codec.ts'
export { randomId } from './handshake.ts'
export { type Peer, Peers } from './peers.ts'

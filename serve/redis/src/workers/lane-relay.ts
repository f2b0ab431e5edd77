/**
 * Relays a peer's lanes (connections for forwarded commands) to the right worker. This is needed for a peer that treats
 * this node as a single server, because it has yet to learn that the node has restarted with more workers.
 *
 * Invariant: bytes pass unchanged and in order, and closing one stream closes the others.
 */

import { MiB } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'

/**
 * If a worker has more unsent copied bytes than this, the lane is closed and messages are lost, as they are for a slow
 * node.
 */
const copyBacklogBytesMax = 32 * MiB

/** Joins two streams. `copies` also receive what the opener sends, and their replies are dropped. */
export function relayLane(opener: Connection, target: Connection, copies: readonly Connection[] = []): void {
  const streams = [opener, target, ...copies]
  for (const stream of streams) {
    stream.onData = () => {}
    stream.onClose = () => {
      for (const other of streams) other.end()
    }
  }
  pipe(opener, target, copies)
  pipe(target, opener, [])
}

function pipe(from: Connection, to: Connection, copies: readonly Connection[]): void {
  to.onDrain = () => from.resume()
  from.onData = (bytes, start, end) => {
    const kept = new Uint8Array(bytes.subarray(start, end))
    for (const copy of copies) {
      copy.send(kept, 0, kept.length)
      if (copy.pendingBytes > copyBacklogBytesMax) copy.destroy()
    }
    if (!to.send(kept, 0, kept.length)) from.pause()
  }
}

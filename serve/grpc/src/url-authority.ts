/**
 * Accepts clients that send a whole URL as `:authority`, as etcd's Go client before 3.5 does for `endpoint status` and
 * `defrag`, or `#initially=[ENDPOINTS]`, as version 3.5.0 does for every call. That is invalid HTTP/2: Go's server ignores it, but nghttp2 resets the stream and has no option not to.
 *
 * HPACK spells the value out only in a connection's first request, and refers to it afterwards. So it is enough to
 * replace it there, before node:http2 takes over the socket. The replacement is shorter, so our dynamic table never
 * evicts an entry that the client still has.
 */

import type { Socket } from 'node:net'
import type { Clock, Timer } from '@orbitkv/runtime'

const prefaceBytes = 24
const frameHeaderBytes = 9
const frameType = { headers: 1, settings: 4, ping: 6, windowUpdate: 8 }
const emptySettings = Buffer.of(0, 0, 0, frameType.settings, 0, 0, 0, 0, 0)
const settingsAck = Buffer.of(0, 0, 0, frameType.settings, 1, 0, 0, 0, 0)
/** How `http://`, `https://` and `#initially` begin in HPACK's Huffman code, and the last as plain text. */
const invalidStarts = ['9d29aee3', '9d29ad17', 'ffa35464', '23696e69']
const authorityLiteral = 0x41
const replacement = Buffer.from('\x04grpc')
/**
 * A client that sends no request for this long is handed over as it is, since it may time out on its unanswered settings. Go's
 * client, whose settings are empty, does not. It is waited for: CoreDNS connects at its start and calls at its first query.
 */
const firstRequestMs = 1000
const bufferedBytesMax = 4 * 1024 * 1024

/**
 * Calls `handOver` once the start of the connection, repaired if necessary, is back in the socket's buffer. `timeout` is
 * cancelled for a client that is waited for.
 */
export function repairUrlAuthority(socket: Socket, clock: Clock, timeout: Timer, handOver: () => void): void {
  const kept: Buffer[] = []
  let input = Buffer.alloc(0)
  let isAcknowledged = false
  let hasWaited = false
  const timer = clock.after(firstRequestMs, () => {
    hasWaited = true
    read()
  })

  function read(): void {
    for (let chunk = socket.read(); chunk !== null; chunk = socket.read()) input = Buffer.concat([input, chunk])
    if (socket.bytesRead > bufferedBytesMax) socket.destroy()
    while (!(isAcknowledged && hasWaited) && input.length >= frameHeaderBytes) {
      const length = kept.length === 0 ? prefaceBytes : frameHeaderBytes + input.readUIntBE(0, 3)
      if (input.length < length) return
      if (kept.length === 0) kept.push(input.subarray(0, length))
      else inspect(input.subarray(0, length))
      input = input.subarray(length)
    }
    if (!isAcknowledged || !hasWaited || socket.destroyed || socket.readableEnded) return
    timer.cancel()
    socket.off('readable', read).unshift(Buffer.concat([...kept, input]))
    handOver()
  }

  function inspect(frame: Buffer): void {
    // This answers our settings, of which node:http2 knows nothing.
    if (frame.equals(settingsAck)) isAcknowledged = true
    else if (frame[3] === frameType.ping && frame[4] === 0) {
      socket.write(Buffer.from(frame).fill(1, 4, 5))
      return
    } else kept.push(frame[3] === frameType.headers ? withValidAuthority(frame) : frame)
    hasWaited ||= frame[3] !== frameType.settings && frame[3] !== frameType.windowUpdate
    if (!isAcknowledged || kept[1]?.equals(emptySettings) !== true) return
    timer.cancel()
    timeout.cancel()
  }

  // The client sends no request before it has the server's settings.
  socket.write(emptySettings)
  socket.on('readable', read)
  read()
}

/** Matches only grpc-go's layout: indexed method and scheme, then literal path and authority. */
function withValidAuthority(frame: Buffer): Buffer {
  const path = frameHeaderBytes + 2
  const authority = stringAt(frame, path + 1).end
  const { start, end } = stringAt(frame, authority + 1)
  if (frame[authority] !== authorityLiteral || !invalidStarts.includes(frame.toString('hex', start, start + 4)))
    return frame
  const rest = frame.subarray(end)
  const repaired = Buffer.concat([frame.subarray(0, authority + 1), replacement, rest])
  repaired.writeUIntBE(repaired.length - frameHeaderBytes, 0, 3)
  return repaired
}

/** The span of an HPACK string of up to 16 KiB, whose length is at `offset`. */
function stringAt(frame: Buffer, offset: number): { start: number; end: number } {
  let length = (frame[offset] ?? 0) & 0x7f
  let start = offset + 1
  for (let shift = 0, hasMore = length === 0x7f; hasMore && shift <= 7; shift += 7) {
    const byte = frame[start++] ?? 0
    length += (byte & 0x7f) << shift
    hasMore = byte > 0x7f
  }
  return { start, end: start + length }
}

/**
 * A closed-loop gRPC load generator that writes HTTP/2 frames itself. A client on node:http2 costs as much per call as
 * the servers do, and would be the limit. It decodes no headers: a call that ends without a message has failed.
 */

import { connect } from 'node:net'

export interface Load {
  readonly url: string
  readonly path: string
  /** Framed requests of at most 16 KiB, sent in rotation. */
  readonly requests: readonly Buffer[]
  readonly inFlight: number
  readonly durationMs: number
}

export interface LoadResult {
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
  /** The generator's own share of one core. */
  readonly cpuShare: number
}

const type = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goAway: 7, windowUpdate: 8 }
const flag = { endStream: 1, ack: 1, endHeaders: 4 }
const frameHeaderBytes = 9

/** HPACK blocks: the first adds the fields to the dynamic table, the second refers to them. */
function headerBlocks(path: string, host: string): [Buffer, Buffer] {
  const fields = Object.entries({
    ':method': 'POST',
    ':scheme': 'http',
    ':path': path,
    ':authority': host,
    'content-type': 'application/grpc',
    te: 'trailers',
  })
  const literal = (text: string): number[] => [text.length, ...Buffer.from(text)]
  return [
    Buffer.from(fields.flatMap(([name, value]) => [0x40, ...literal(name), ...literal(value)])),
    Buffer.from(fields.map((_, index) => 0x80 | (61 + fields.length - index))),
  ]
}

export async function runLoad({ url, path, requests, inFlight, durationMs }: Load): Promise<LoadResult> {
  const { host, hostname, port } = new URL(url)
  const socket = connect({ host: hostname, port: Number(port), noDelay: true })
  const [firstHeaders, laterHeaders] = headerBlocks(path, host)
  const output: Buffer[] = [Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')]
  const open = new Map<number, { sentMs: number; hasMessage: boolean }>()
  const latenciesMs: number[] = []
  const startedMs = performance.now()
  const cpuBefore = process.cpuUsage()
  let sent = 0
  let windowBytes = 65_535

  function send(kind: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): void {
    const header = Buffer.allocUnsafe(frameHeaderBytes)
    header.writeUInt32BE(payload.length * 256 + kind)
    header[4] = flags
    header.writeUInt32BE(stream, 5)
    output.push(header, payload)
  }

  function refill(): void {
    const sentMs = performance.now()
    while (open.size < inFlight && requests[sent % requests.length]!.length <= windowBytes) {
      const request = requests[sent % requests.length]!
      const stream = 2 * sent++ + 1
      send(type.headers, flag.endHeaders, stream, stream === 1 ? firstHeaders : laterHeaders)
      send(type.data, flag.endStream, stream, request)
      windowBytes -= request.length
      open.set(stream, { sentMs, hasMessage: false })
    }
    if (output.length > 0) socket.write(Buffer.concat(output.splice(0)))
  }

  function receive(kind: number, flags: number, stream: number, payload: Buffer): void {
    const call = open.get(stream)
    if (kind === type.data && call) call.hasMessage ||= payload.length > 0
    else if (kind === type.headers && flags & flag.endStream) {
      if (!call?.hasMessage) throw new Error(`${path} failed on ${url}`)
      latenciesMs.push(performance.now() - call.sentMs)
      open.delete(stream)
    } else if (kind === type.windowUpdate && stream === 0) windowBytes += payload.readUInt32BE()
    else if (kind === type.settings && flags !== flag.ack) send(kind, flag.ack, 0)
    else if (kind === type.ping && flags !== flag.ack) send(kind, flag.ack, 0, payload)
    else if (kind === type.goAway || (kind === type.reset && call)) throw new Error(`${url} reset a call`)
  }

  send(type.settings, 0, 0)
  // Nearly 2 GiB, more than a run receives.
  send(type.windowUpdate, 0, 0, Buffer.of(0x7f, 0, 0, 0))
  refill()
  let input = Buffer.alloc(0)
  for await (const chunk of socket) {
    input = Buffer.concat([input, chunk])
    while (input.length >= frameHeaderBytes) {
      const end = frameHeaderBytes + input.readUIntBE(0, 3)
      if (end > input.length) break
      receive(input[3]!, input[4]!, input.readUInt32BE(5), input.subarray(frameHeaderBytes, end))
      input = input.subarray(end)
    }
    if (performance.now() - startedMs < durationMs) refill()
    else if (open.size === 0) break
  }
  const tookMs = performance.now() - startedMs
  const { user, system } = process.cpuUsage(cpuBefore)
  const sorted = Float64Array.from(latenciesMs).sort()
  const [p50Ms, p99Ms, p999Ms] = [0.5, 0.99, 0.999].map((share) => sorted[Math.floor(share * sorted.length)])
  return {
    perSecond: (1000 * latenciesMs.length) / tookMs,
    p50Ms,
    p99Ms,
    p999Ms,
    cpuShare: (user + system) / 1000 / tookMs,
  }
}

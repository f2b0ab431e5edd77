/**
 * A real port in front of two simulated Redis servers, of one worker and of two. Each command goes to both. The client gets
 * the first one's reply, and the replies of scripts are compared.
 */

import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { Mutex } from '@orbitkv/base'
import { startTestServer, startTestWorkers } from '@orbitkv/redis/simulation-suite'
import type { Connection } from '@orbitkv/runtime'
import { type Reply, ReplyDecoder } from '../redis/resp.ts'

type Simulated = Pick<Awaited<ReturnType<typeof startTestServer>>, 'clock'> & {
  connect(): Promise<{ connection: Connection }>
}
type Exchange = (request: Buffer, replyCount: number) => Promise<{ bytes: Buffer; replies: Reply[] }>

export interface PairedServers {
  readonly port: number
  /** The source of each script that was sent. */
  readonly scripts: Set<string>
  readonly differences: string[]
  close(): Promise<void>
}

export async function startPairedServers(): Promise<PairedServers> {
  const servers = [await startTestServer({ missShare: 0 }), await startTestWorkers({ missShare: 0 })]
  const scripts = new Set<string>()
  const differences: string[] = []
  const sockets: Socket[] = []
  const turns = new Mutex()
  const accept = (socket: Socket): void => {
    sockets.push(socket)
    const decoder = new ReplyDecoder()
    const opened = turns.run(() => Promise.all(servers.map(exchangeWith)))
    const relay = async (request: Buffer): Promise<void> => {
      const commands = decoder.feed(request) as { array: readonly { bulk: string }[] }[]
      const [one, two] = await Promise.all((await opened).map((exchange) => exchange(request, commands.length)))
      for (const [
        at,
        {
          array: [name, source],
        },
      ] of commands.entries()) {
        if (name.bulk === 'eval') scripts.add(source.bulk)
        if (/^(eval|exec|dbsize|lrange|zrange)/.test(name.bulk) && !isDeepStrictEqual(one.replies[at], two.replies[at]))
          differences.push([one, two].map(({ replies }) => JSON.stringify(replies[at]).slice(0, 200)).join(' became '))
      }
      socket.write(one.bytes)
    }
    socket.on('data', (request: Buffer) => void turns.run(() => relay(request))).on('error', () => {})
  }
  const listener = createServer({ noDelay: true }, accept).listen(0, '127.0.0.1')
  await once(listener, 'listening')
  const close = async (): Promise<void> => {
    listener.close()
    for (const socket of sockets) socket.destroy()
    await turns.run(() => Promise.all(servers.map((server) => server.close())))
  }
  return { port: (listener.address() as AddressInfo).port, scripts, differences, close }
}

async function exchangeWith({ clock, connect }: Simulated): Promise<Exchange> {
  const { connection } = await connect()
  const decoder = new ReplyDecoder()
  const chunks: Buffer[] = []
  connection.onData = (bytes, start, end) => void chunks.push(Buffer.from(bytes.subarray(start, end)))
  return async (request, replyCount) => {
    const replies: Reply[] = []
    connection.send(request, 0, request.length)
    do {
      const { length } = chunks
      await clock.advanceSettling(10)
      replies.push(...decoder.feed(Buffer.concat(chunks.slice(length))))
    } while (replies.length < replyCount)
    return { bytes: Buffer.concat(chunks.splice(0)), replies }
  }
}

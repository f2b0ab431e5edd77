/** HTTP GETs over raw sockets, one in flight per connection. A full HTTP client would be slower than the servers. */

import net from 'node:net'

export interface Load {
  readonly port: number
  readonly requests: readonly Buffer[]
  /** The body of every reply. */
  readonly value: string
  readonly connections: number
  readonly durationMs: number
}

export async function repliesPerSecond({ port, requests, value, connections, durationMs }: Load): Promise<number> {
  const startedMs = performance.now()
  let sent = 0
  const drive = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const buffer = Buffer.alloc(4096)
      let reply = ''
      const send = (): void => {
        reply = ''
        if (performance.now() - startedMs < durationMs) socket.write(requests[sent++ % requests.length]!)
        else socket.destroy()
      }
      const callback = (length: number): boolean => {
        reply += buffer.toString('latin1', 0, length)
        if (!'HTTP/1.1 200'.startsWith(reply.slice(0, 12))) socket.destroy(new Error(`unexpected reply: ${reply}`))
        else if (reply.endsWith(value)) send()
        return true
      }
      const socket = net.connect({ host: '127.0.0.1', port, noDelay: true, onread: { buffer, callback } }, send)
      socket.on('end', () => reject(new Error('the server closed a connection')))
      socket.on('error', reject).on('close', () => resolve())
    })
  await Promise.all(Array.from({ length: connections }, drive))
  return (1000 * sent) / (performance.now() - startedMs)
}

/**
 * The least that a Node server must do for the fixed sizes of load.c: `floor-node.ts FOLDER PORT [FOLLOWER_PORT...]`.
 *
 * A read gets a constant. A write is answered once it is synced here and, if there are followers, on one of them. There is
 * no index and no upkeep, so the latency is the machine's. The node follows others on the two ports after its own.
 */

import { fdatasync, fsyncSync, openSync, writeSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { promisify } from 'node:util'

const requestBytes = { read: 70, write: 1079 }
const replies = { read: `$1000\r\n${'x'.repeat(1000)}\r\n`, write: '+OK\r\n' }
const fileBytes = 64 * 2 ** 20
const pageBytes = 4096
const sync = promisify(fdatasync)

type Append = (bytes: Buffer) => Promise<unknown>

/** A log that overwrites one file in a circle, so that no sync changes metadata. Appends that wait share the next sync. */
function openLog(path: string, followers: readonly Append[]): Append {
  const fd = openSync(path, 'w')
  // Larger writes would create large pages in the cache, each of which a sync writes whole.
  for (let bytes = 0; bytes < fileBytes; bytes += pageBytes) writeSync(fd, new Uint8Array(pageBytes))
  fsyncSync(fd)
  const queued: Buffer[] = []
  let synced = Promise.resolve()
  let offset = 0
  const commit = (): Promise<void> => {
    const batch = Buffer.concat(queued.splice(0))
    if (offset + batch.length > fileBytes) offset = 0
    offset += writeSync(fd, batch, 0, batch.length, offset)
    return sync(fd)
  }
  return (bytes) => {
    if (queued.push(bytes) === 1) synced = synced.then(commit)
    return followers.length === 0 ? synced : Promise.all([synced, Promise.race(followers.map((send) => send(bytes)))])
  }
}

function followerAt(port: number): Append {
  const waiting: { readonly replyEnd: number; readonly resolve: (value?: unknown) => void }[] = []
  let socket: Socket | undefined
  let replyEnd = 0
  return (bytes) => {
    socket ??= connect({ host: '127.0.0.1', port, noDelay: true }).on('data', () => {
      while (waiting[0]?.replyEnd <= socket!.bytesRead) waiting.shift()!.resolve()
    })
    socket.write(bytes)
    replyEnd += (bytes.length / requestBytes.write) * replies.write.length
    return new Promise((resolve) => waiting.push({ replyEnd, resolve }))
  }
}

/** A connection has requests of one kind. */
function serve(socket: Socket, append: Append): void {
  let kind: 'read' | 'write' | undefined
  let rest: Buffer = Buffer.alloc(0)
  socket.on('error', () => socket.destroy())
  socket.on('data', async (chunk: Buffer) => {
    const input = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    kind ??= input.toString('latin1', 0, 2) === '*2' ? 'read' : 'write'
    const count = Math.floor(input.length / requestBytes[kind])
    rest = input.subarray(count * requestBytes[kind])
    if (count === 0) return
    if (kind === 'write') await append(input.subarray(0, count * requestBytes.write))
    socket.write(replies[kind].repeat(count), 'latin1')
  })
}

const [port, ...followerPorts] = process.argv.slice(3).map(Number)
for (let own = port; own <= port + followerPorts.length; own++) {
  const append = openLog(`${process.argv[2]}/${own}`, own === port ? followerPorts.map(followerAt) : [])
  await new Promise<void>((resolve) =>
    createServer({ noDelay: true }, (socket) => serve(socket, append)).listen(own, '127.0.0.1', resolve),
  )
}
console.log('listening')

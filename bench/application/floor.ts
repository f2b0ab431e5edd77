/** The floor of a served call: a bare client and server on Node, with frames that have a length and nothing else. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import net from 'node:net'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { cpuSeconds } from '../harness/process-stats.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type After, type CallName, Customers, revived, type Shop } from './shop.ts'

export interface Floor extends Pick<Shop, 'serverSeconds'> {
  readonly calls: Partial<Record<CallName, () => unknown>>
}

/** The first byte of a request. */
export const kinds = { get: 1, page: 2, insert: 3 } as const

export function frameOf(content: string | Buffer): Buffer {
  const frame = Buffer.allocUnsafe(4 + Buffer.byteLength(content))
  frame.writeUInt32LE(frame.length - 4)
  if (typeof content === 'string') frame.write(content, 4)
  else frame.set(content, 4)
  return frame
}

/** Returns the function that takes the chunks of a stream, and passes on the frames that each completes. */
export function framesOf(onFrames: (frames: Buffer[]) => void): (chunk: Buffer) => void {
  let rest: Buffer | undefined
  return (chunk) => {
    const bytes = rest === undefined ? chunk : Buffer.concat([rest, chunk])
    const frames: Buffer[] = []
    let at = 0
    while (at + 4 <= bytes.length && at + 4 + bytes.readUInt32LE(at) <= bytes.length) {
      frames.push(bytes.subarray(at + 4, at + 4 + bytes.readUInt32LE(at)))
      at += 4 + bytes.readUInt32LE(at)
    }
    rest = at === bytes.length ? undefined : bytes.subarray(at)
    onFrames(frames)
  }
}

/** Replies come in order, since the calls of one measurement are all of one kind. */
export async function floorOf(count: number, after: After): Promise<Floor> {
  const folder = temporaryFolder('orbit-floor-')
  after(folder.remove)
  const child = fork(`${import.meta.dirname}/floor-server.ts`, [folder.path, `${count}`], {
    execArgv: [...sourceFlags],
  })
  const exited = once(child, 'exit')
  after(() => child.kill() && exited)
  const [{ port }] = await once(child, 'message')
  const socket = net.connect({ host: '127.0.0.1', port, noDelay: true })
  after(() => socket.destroy())
  const customers = new Customers(count)
  const waiting: ((reply: Buffer) => void)[] = []
  const unsent: Buffer[] = []
  const decode = framesOf((records) => records.map((record) => revived(JSON.parse(record.toString()))))
  const flush = (): unknown => socket.write(Buffer.concat(unsent.splice(0)))
  const call = (kind: number, text: string): Promise<void> =>
    new Promise((resolve) => {
      waiting.push((reply) => resolve(decode(reply)))
      if (unsent.push(frameOf(String.fromCharCode(kind) + text)) === 1) void Promise.resolve().then(flush)
    })
  socket.on(
    'data',
    framesOf((replies) => replies.map((reply) => waiting.shift()!(reply))),
  )
  return {
    serverSeconds: () => cpuSeconds(child.pid!),
    calls: {
      get: () => call(kinds.get, customers.anyId()),
      page: () => call(kinds.page, customers.anyId()),
      insert: () => call(kinds.insert, JSON.stringify(customers.newUser())),
    },
  }
}

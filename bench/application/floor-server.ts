/** The server of floor.ts. It answers from a Map, and syncs its writes in libuv's pool, since a shard's thread may not sync. */

import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import { MiB } from '@orbitkv/base'
import { frameOf, framesOf, kinds } from './floor.ts'
import { Customers, pageEntries } from './shop.ts'

const [folder, count] = [process.argv[2], Number(process.argv[3])]
const logBytes = 16 * MiB
const customers = new Customers(count)
const records = Array.from({ length: count }, (_, number) => frameOf(JSON.stringify(customers.userOf(number))))
const numbers = new Map(records.map((_, number) => [customers.idOf(number), number]))
const log = fs.openSync(`${folder}/log`, 'w')
fs.writeSync(log, Buffer.alloc(logBytes))
fs.fsyncSync(log)
let logEnd = 0

function serve(socket: net.Socket): void {
  let unsynced: Buffer[] = []
  let isSyncing = false
  function commit(): void {
    if (isSyncing || unsynced.length === 0) return
    const writes = unsynced
    unsynced = []
    isSyncing = true
    logEnd = (logEnd + fs.writevSync(log, writes, logEnd)) % (logBytes - MiB)
    fs.fdatasync(log, () => {
      isSyncing = false
      socket.write(Buffer.alloc(4 * writes.length))
      commit()
    })
  }
  socket.on(
    'data',
    framesOf((frames) => {
      const replies: Buffer[] = []
      for (const frame of frames) {
        if (frame[0] === kinds.insert) unsynced.push(frame)
        else {
          const first = Math.min(numbers.get(frame.toString('latin1', 1))!, count - pageEntries)
          replies.push(
            frameOf(Buffer.concat(records.slice(first, first + (frame[0] === kinds.page ? pageEntries : 1)))),
          )
        }
      }
      if (replies.length > 0) socket.write(Buffer.concat(replies))
      commit()
    }),
  )
}

const server = net.createServer({ noDelay: true }, serve).listen(0, '127.0.0.1')
await once(server, 'listening')
process.on('disconnect', () => process.exit())
process.send!(server.address())

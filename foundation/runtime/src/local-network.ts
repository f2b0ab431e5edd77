/**
 * The listening side of a data directory's socket. Only the process that holds the directory's lock may listen, so a
 * socket file that exists already is that of a process that has ended.
 */

import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import { socketAddressIn, socketFolderOf } from './local-socket.ts'
import type { Network } from './network.ts'
import { inheritOwner, ownerToInherit } from './ownership.ts'
import { PublicConnection } from './real-network.ts'

/** Its peers have the address that it listens on. Neither the listener nor a connection keeps the process alive. */
export function localNetwork(directory: string): Pick<Network, 'listen'> {
  const folder = socketFolderOf(directory)
  return {
    async listen(address, onConnection) {
      if (process.platform === 'win32') throw new Error('Node has no Unix sockets on Windows')
      removeIfEmpty(folder)
      fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
      fs.chmodSync(folder, 0o700)
      inheritOwner(folder)
      const { path, release } = socketAddressIn(folder)
      const server = net.createServer({ allowHalfOpen: true }, (socket) => {
        onConnection(Object.assign(new PublicConnection(socket.unref()), { remote: address, local: address }))
      })
      try {
        fs.rmSync(path, { force: true })
        // Without `exclusive`, the primary process of node:cluster would own the socket.
        await once(server.listen({ path, exclusive: true }).unref(), 'listening')
        const owner = ownerToInherit(path)
        if (owner !== undefined) fs.lchownSync(path, owner.uid, owner.gid)
      } catch (error) {
        server.close()
        release()
        throw error
      }
      server.on('error', (error) => process.emitWarning(`a connection was not accepted: ${error.message}`))
      return {
        address,
        async close() {
          server.close()
          release()
        },
      }
    },
  }
}

/** An older release that ran as root has left a folder that the store's owner may remove, but not enter. */
function removeIfEmpty(folder: string): void {
  try {
    if (fs.statSync(folder).uid !== process.geteuid?.()) fs.rmdirSync(folder)
  } catch {
    // The calls that follow report what is wrong with it.
  }
}

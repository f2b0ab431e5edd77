/** Finds and connects to the Unix socket on which the owner of a data directory serves other processes. */

import fs from 'node:fs'
import net from 'node:net'
import { resolve } from 'node:path'

/** The longest address of a Unix socket on every supported system. */
export const socketPathBytesMax = 103

/** The folder of the socket. Its mode keeps other users out, which that of a socket does not do on every system. */
export function socketFolderOf(directory: string): string {
  return resolve(directory, 'owner')
}

/** Whether the text names a directory, and not a URL with a mistake. */
export function isDirectoryPath(text: unknown): text is string {
  return (
    typeof text === 'string' &&
    !text.includes('://') &&
    (/^\.{0,2}\//.test(text) || fs.existsSync(`${text}/orbit.json`))
  )
}

/** The socket's address, which is valid until `release`. On Linux a long one goes through a descriptor of the folder. */
export function socketAddressIn(folder: string): { readonly path: string; release(): void } {
  const path = `${folder}/socket`
  if (Buffer.byteLength(path) <= socketPathBytesMax) return { path, release() {} }
  if (process.platform !== 'linux') throw new Error(`the path ${path} has more than ${socketPathBytesMax} bytes`)
  const descriptor = fs.openSync(folder, 'r')
  return { path: `/proc/self/fd/${descriptor}/socket`, release: () => fs.closeSync(descriptor) }
}

/** Reports every failure as the socket's `error` event. */
export function connectLocally(folder: string, onread?: net.OnReadOpts): net.Socket {
  try {
    const { path, release } = socketAddressIn(folder)
    return net.connect({ path, onread }).once('close', release)
  } catch (error) {
    const socket = Object.assign(new net.Socket(), { connecting: true })
    setImmediate(() => socket.destroy(error as Error))
    return socket
  }
}

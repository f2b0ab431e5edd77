/** Reaches the process that owns a data directory, through the directory's socket. */

import type { OnReadOpts } from 'node:net'
import { minute } from '@orbitkv/base'
import { connectLocally, socketFolderOf } from '@orbitkv/runtime/local-socket'
import { realSharedTimers } from '@orbitkv/runtime/portable'
import { headBytesMax, messageBytesMax } from '@orbitkv/wire'
import { responseOf } from './channel.ts'
import { Connection } from './connection.ts'
import { HttpChannel } from './http-channel.ts'
import { nodeHttp } from './node-http.ts'
import { openNodeSocket } from './node-socket.ts'
import type { Platform } from './platform.ts'

/** Only the Host header of the requests to a directory's owner. */
export const ownerUrl = 'http://localhost'
const silenceMsMax = minute

/** A connection to one owner. Unlike a client, it never repeats a request, and ends with that owner. */
export interface OwnerConnection {
  readonly isOpen: boolean
  send(method: string, url: string, body?: Uint8Array): Promise<Buffer>
  close(): void
}

/** `onAbsent` is called when a connection to the owner fails. */
export function platformOf(directory: string, onAbsent?: () => void): Platform {
  const folder = socketFolderOf(directory)
  const dialer = {
    createConnection: ({ onread }: { onread?: OnReadOpts }) =>
      connectLocally(folder, onread).once('error', () => onAbsent?.()),
  }
  return {
    http: (options) => nodeHttp(options, dialer),
    openSocket: (...given) => openNodeSocket(...given, dialer),
    timers: realSharedTimers,
  }
}

/** Resolves to a closed connection if nobody serves the socket. */
export async function connectToOwner(directory: string): Promise<OwnerConnection> {
  const platform = platformOf(directory)
  const socket = new Connection(platform, ownerUrl, { authorization: undefined, tls: undefined }, silenceMsMax)
  const options = { http: platform.http({}), attemptMs: silenceMsMax }
  const http = new HttpChannel(ownerUrl, undefined, options)
  await socket.opened
  return {
    get isOpen() {
      return socket.state === 'open'
    },
    async send(method, url, body) {
      const channel = (body?.length ?? 0) < messageBytesMax - headBytesMax ? socket : http
      const attempt = { deadlineMs: Infinity, isInDoubt: false, isOver: false }
      return Buffer.from((await responseOf(channel, { method, url, headers: {}, body }, attempt)).body)
    },
    close: () => socket.close('the client is closed'),
  }
}

/**
 * Lets the program that hosts the server run one command. The command goes over an in-memory connection, so that it is
 * routed like a client's command.
 */

import type { Connection } from '@orbitkv/runtime'
import { CommandError } from '../protocol/command-error.ts'

export type LocalArgument = string | Uint8Array
export type LocalReply = Uint8Array | string | number | null | readonly LocalReply[]

const address = { host: 'local', port: 0 }

/**
 * Runs a command and resolves to its reply, or rejects with the text of an error reply. `accept` must register the
 * connection as a client.
 */
export function callLocally(
  accept: (connection: Connection) => void,
  args: readonly LocalArgument[],
): Promise<LocalReply> {
  return new Promise((resolve, reject) => {
    const chunks: Uint8Array[] = []
    let isOpen = true
    const close = (): void => {
      if (!isOpen) return
      isOpen = false
      // Deferred because the server is still inside its call to `end` or `destroy`.
      queueMicrotask(() => {
        connection.onClose()
        try {
          resolve(parseReply(Buffer.concat(chunks)))
        } catch (error) {
          reject(error)
        }
      })
    }
    const connection: Connection = {
      remote: address,
      local: address,
      pendingBytes: 0,
      onData: () => {},
      onClose: () => {},
      onDrain: () => {},
      send: (bytes, start, end) => chunks.push(new Uint8Array(bytes.subarray(start, end))) > 0,
      pause: () => {},
      resume: () => {},
      end: close,
      destroy: close,
    }
    accept(connection)
    const request = Buffer.concat([encode(args), encode(['QUIT'])])
    connection.onData(request, 0, request.length)
  })
}

function encode(args: readonly LocalArgument[]): Buffer {
  const parts = args.flatMap((argument) => [`$${Buffer.byteLength(argument)}\r\n`, argument, '\r\n'])
  return Buffer.concat([`*${args.length}\r\n`, ...parts].map((part) => Buffer.from(part)))
}

/** Parses the first RESP2 reply. */
function parseReply(bytes: Buffer): LocalReply {
  let offset = 0
  const next = (): LocalReply => {
    const end = bytes.indexOf('\r\n', offset)
    if (end < 0) throw new CommandError('ERR the connection was closed before the reply')
    const [type, line] = [String.fromCharCode(bytes[offset]), bytes.toString('latin1', offset + 1, end)]
    offset = end + 2
    if (type === '-') throw new CommandError(line)
    if (type === '+') return line
    const length = Number(line)
    if (type === ':') return length
    if (length < 0) return null
    if (type === '*') return Array.from({ length }, next)
    offset += length + 2
    return bytes.subarray(end + 2, end + 2 + length)
  }
  return next()
}

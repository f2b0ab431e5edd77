/**
 * Lets the program that hosts the server run one command. The command goes over an in-memory connection, so that it is
 * routed like a client's command.
 */

import type { Connection } from '@orbitkv/runtime'
import { CommandError } from '../protocol/command-error.ts'
import { elementsOf, integerOf, isError, isNull, wordOf } from '../protocol/reply-reader.ts'
import { ReplyScanner } from '../protocol/reply-scanner.ts'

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
          resolve(decode(firstReply(Buffer.concat(chunks))))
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

function firstReply(bytes: Uint8Array): Uint8Array {
  const scanner = new ReplyScanner()
  const end = scanner.scan(bytes, 0, bytes.length)
  if (!scanner.isDone) throw new CommandError('ERR the connection was closed before the reply')
  return bytes.subarray(0, end)
}

function decode(reply: Uint8Array): LocalReply {
  if (isError(reply)) throw new CommandError(wordOf(reply))
  if (isNull(reply)) return null
  const type = String.fromCharCode(reply[0])
  if (type === '*') return elementsOf(reply).map(decode)
  if (type === '$') return reply.subarray(reply.indexOf(0x0a) + 1, -2)
  return type === ':' ? integerOf(reply) : wordOf(reply)
}

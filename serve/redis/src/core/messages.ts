/** Delivers pub/sub messages to subscribers, for PUBLISH and for keyspace notifications (notifications.ts). */

import type { Receiver } from './channels.ts'
import { isOnWorkerPort } from './ports.ts'
import type { ServerView } from './view.ts'

export interface Message {
  /** `message` or `smessage`. Pattern subscribers receive it as `pmessage`. */
  readonly kind: string
  /** The channel name as a latin1 string. */
  readonly channel: string
  readonly message: Uint8Array
  /** For a keyspace notification, the slot of its key. */
  readonly slot?: number
}

/** As in Redis Cluster, a worker's own port has only the notifications of the keys that the worker leads. */
export function notified(server: ServerView, channel: string, slot: number): Receiver[] {
  const receivers = server.channels.receivers(channel)
  if (receivers.length === 0 || server.leadsSlot(slot)) return receivers
  return receivers.filter(({ session }) => !isOnWorkerPort({ server, session }))
}

/** Sends a message after the current command's reply. */
export function deliver(server: ServerView, receivers: readonly Receiver[], message: Message): void {
  server.later(() => deliverNow(server, receivers, message))
}

/** Sends a message immediately. Must not be called while a command is running. */
export function deliverNow(
  server: ServerView,
  receivers: readonly Receiver[],
  { kind, channel, message }: Message,
): void {
  const channelBytes = Buffer.from(channel, 'latin1')
  for (const { session, pattern } of receivers) {
    server.message(session, (to) => {
      to.push(pattern === undefined ? 3 : 4)
      to.bulkText(pattern === undefined ? kind : 'pmessage')
      if (pattern !== undefined) {
        const patternBytes = Buffer.from(pattern, 'latin1')
        to.bulk(patternBytes, 0, patternBytes.length)
      }
      to.bulk(channelBytes, 0, channelBytes.length)
      to.bulk(message, 0, message.length)
    })
  }
}

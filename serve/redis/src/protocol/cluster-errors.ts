/**
 * Error replies for commands that a shard's leader did not complete. Cluster clients retry after CLUSTERDOWN, so that
 * error is used only when the command had no effect.
 */

import { decodeText, encodeText } from '@orbitkv/bytes'

export const unblockedText = 'UNBLOCKED client unblocked via CLIENT UNBLOCK'
export const leaderChangedText = "UNBLOCKED force unblock from blocking operation, the shard's leader changed"
export const streamGoneText = 'UNBLOCKED the stream key no longer exists'
export const groupGoneText = 'NOGROUP the consumer group this client was blocked on no longer exists'
export const lockedText = 'TRYAGAIN the command had no effect: a transaction across shards has kept a key locked'
export const sessionLostText =
  'SESSIONLOST a restore or a failure has lost a write that this session has seen; its next read returns the current state'

export function unavailableReply(cause: Error): Uint8Array {
  return errorReply('CLUSTERDOWN the command had no effect', cause)
}

export function uncertainReply(cause: Error): Uint8Array {
  return errorReply('UNCERTAIN the command may or may not have taken effect', cause)
}

export function isUncertain(bytes: Uint8Array, start: number, end: number): boolean {
  return bytes[start] === 0x2d && decodeText(bytes.subarray(start, end)).startsWith('-UNCERTAIN the command')
}

/** Whether the reply is an error that guarantees the command had no effect. */
export function isRefusal(reply: Uint8Array): boolean {
  return /^-(CLUSTERDOWN|TRYAGAIN)/.test(decodeText(reply.subarray(0, 12)))
}

function errorReply(text: string, { message }: Error): Uint8Array {
  return encodeText(`-${text}: ${message.replace(/[\r\n]/g, ' ')}\r\n`)
}

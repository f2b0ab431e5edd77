/** The replies to commands that a leader did not complete. Cluster clients retry CLUSTERDOWN, so it must imply no effect. */

import { decodeText, encodeText } from '@orbitkv/bytes'

export function unavailableReply(cause: Error): Uint8Array {
  return errorReply('CLUSTERDOWN the command had no effect', cause)
}

export function uncertainReply(cause: Error): Uint8Array {
  return errorReply('UNCERTAIN the command may or may not have taken effect', cause)
}

export function isUnavailable(reply: Uint8Array): boolean {
  return decodeText(reply.subarray(0, 12)) === '-CLUSTERDOWN'
}

function errorReply(text: string, { message }: Error): Uint8Array {
  return encodeText(`-${text}: ${message.replace(/[\r\n]/g, ' ')}\r\n`)
}

/** Reads a complete reply that this server has encoded. Its elements stay encoded until a caller asks for their values. */

import { assert } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import type { Reply } from './reply.ts'
import { ReplyScanner } from './reply-scanner.ts'
import { latin1 } from './text.ts'

export function isError(reply: Uint8Array): boolean {
  return reply[0] === 0x2d
}

export function isNull(reply: Uint8Array): boolean {
  return reply[0] === 0x5f || ((reply[0] === 0x24 || reply[0] === 0x2a) && reply[1] === 0x2d)
}

/** The latin1 text of a string, status, error or number. */
export function wordOf(reply: Uint8Array): string {
  return latin1(reply, reply[0] === 0x24 ? reply.indexOf(0x0a) + 1 : 1, reply.length - 2)
}

/** Encodes a reply again, for a script. */
export function replay(reply: Uint8Array, to: Reply): void {
  const type = String.fromCharCode(reply[0])
  if (isNull(reply)) to.null()
  else if (type === '$') to.bulk(reply, reply.indexOf(0x0a) + 1, reply.length - 2)
  else if (type === '=') to.verbatim(textOf(reply))
  else if (type === ':') to.integer(BigInt(wordOf(reply)))
  else if (type === ',') to.double(Number(wordOf(reply).replace('inf', 'Infinity')))
  else if (type === '-') to.error(decodeText(reply.subarray(1, -2)))
  else if (!'*~%'.includes(type)) to.status(wordOf(reply))
  else {
    const elements = elementsOf(reply)
    if (type === '%') to.map(elements.length / 2)
    else if (type === '~') to.set(elements.length)
    else to.array(elements.length)
    for (const element of elements) replay(element, to)
  }
}

export function integerOf(reply: Uint8Array): number {
  assert(reply[0] === 0x3a, 'the reply is an integer')
  return Number(decodeText(reply.subarray(1, reply.length - 2)))
}

/** The encoded elements of an array or set reply. */
export function elementsOf(reply: Uint8Array): Uint8Array[] {
  const scanner = new ReplyScanner()
  const elements: Uint8Array[] = []
  let at = reply.indexOf(0x0a) + 1
  while (at < reply.length) {
    const end = scanner.scan(reply, at, reply.length)
    assert(scanner.isDone, 'the reply is complete')
    elements.push(reply.subarray(at, end))
    at = end
  }
  return elements
}

/** The text of a bulk or verbatim string. */
export function textOf(reply: Uint8Array): string {
  const start = reply.indexOf(0x0a) + 1 + (reply[0] === 0x3d ? 4 : 0)
  return decodeText(reply.subarray(start, reply.length - 2))
}

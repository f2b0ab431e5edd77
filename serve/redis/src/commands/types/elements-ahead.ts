/**
 * Prefetches the elements named by upcoming pipelined commands that use the same collection as the last command. Like the
 * key prefetch in protocol/key-spans.ts, it is only a hint.
 */

import { compareBytes, copyBytes } from '@orbitkv/bytes'
import { elementHeadBytes } from '../../collections/element-keys.ts'
import { elementKeyspace } from '../../collections/keyspaces.ts'
import type { Call } from '../../core/command.ts'
import type { RequestParser } from '../../protocol/parser.ts'

/** Longer members are not prefetched. */
const memberBytesMax = 119

export class ElementsAhead {
  /**
   * A buffer of start and end offsets. It first locates the members in the request, and is then reused for their keys
   * in `#keys`.
   */
  readonly #spans: Uint32Array
  readonly #keys: Uint8Array

  constructor(elementsMax: number) {
    this.#spans = new Uint32Array(2 * elementsMax)
    this.#keys = new Uint8Array(elementsMax * (elementHeadBytes + memberBytesMax))
  }

  /**
   * Prefetches elements if the next command has the same key as the last one. `call` still describes the last command,
   * and `[start, end)` is the next command's key in the parser's buffer.
   */
  prefetch({ arguments: last, collections, session }: Call, parser: RequestParser, start: number, end: number): void {
    const index = session.lastCommand?.elementAt
    if (index === undefined || last.count <= index) return
    const { bytes } = parser
    if (compareBytes(last.bytes, last.start(1), last.end(1), bytes, start, end) !== 0) return
    const spans = this.#spans
    const found = parser.peek(index, spans)
    const { pending, keys, lastGeneration } = collections
    let count = 0
    let used = 0
    for (let i = 0; i < found; i++) {
      const memberStart = spans[2 * i]
      const memberEnd = spans[2 * i + 1]
      if (memberEnd - memberStart > memberBytesMax) continue
      keys.element(lastGeneration, bytes, memberStart, memberEnd)
      copyBytes(this.#keys, used, keys.bytes, 0, keys.end)
      spans[2 * count] = used
      used += keys.end
      spans[2 * count + 1] = used
      count++
    }
    if (count > 1) pending.prefetch(elementKeyspace, this.#keys, spans, count)
  }
}

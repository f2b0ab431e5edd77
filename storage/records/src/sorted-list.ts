/** A sorted list of integers, in an order that the caller defines. It is a two-level B+tree with no empty blocks. */

import { countWhile } from '@orbitkv/base'

const blockLengthMax = 256

/** A predicate that is false for a prefix of the entries, and true for the rest. */
export type Boundary = (entry: number) => boolean

export class SortedList {
  readonly #blocks: number[][] = []

  /** Inserts before the first entry past the boundary. */
  insert(entry: number, isPast: Boundary): void {
    const blocks = this.#blocks
    if (blocks.length === 0) return void blocks.push([entry])
    const index = Math.min(this.#blockOf(isPast), blocks.length - 1)
    const block = blocks[index]!
    block.splice(firstPast(block, isPast), 0, entry)
    if (block.length > blockLengthMax) blocks.splice(index + 1, 0, block.splice(blockLengthMax / 2))
  }

  /** Removes the first entry past the boundary. */
  remove(isPast: Boundary): void {
    const index = this.#blockOf(isPast)
    const block = this.#blocks[index]!
    block.splice(firstPast(block, isPast), 1)
    if (block.length === 0) this.#blocks.splice(index, 1)
  }

  /** Visits the entries past the boundary, or in reverse those before it, until `visit` returns false. */
  scan(isPast: Boundary, reverse: boolean, visit: (entry: number) => boolean): void {
    const blocks = this.#blocks
    if (blocks.length === 0) return
    const step = reverse ? -1 : 1
    let index = Math.min(this.#blockOf(isPast), blocks.length - 1)
    let at = firstPast(blocks[index]!, isPast) - Number(reverse)
    for (;;) {
      const block = blocks[index]!
      for (; at >= 0 && at < block.length; at += step) if (!visit(block[at]!)) return
      index += step
      if (index < 0 || index === blocks.length) return
      at = reverse ? blocks[index]!.length - 1 : 0
    }
  }

  #blockOf(isPast: Boundary): number {
    return firstPast(this.#blocks, (block) => isPast(block[block.length - 1]!))
  }
}

function firstPast<Element>(list: readonly Element[], isPast: (element: Element) => boolean): number {
  return countWhile(list.length, (index) => !isPast(list[index]!))
}

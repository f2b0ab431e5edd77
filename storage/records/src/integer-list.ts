/** A stack of 32-bit integers. Unlike an array, it is not copied as it grows large. */

import { grown } from '@orbitkv/bytes'

export class IntegerList {
  /** `push` may replace it. */
  items: Int32Array = new Int32Array(0)
  length = 0

  /** Returns the item's index. */
  push(item: number): number {
    if (this.length === this.items.length) this.items = grown(this.items, 2 * this.length + 2)
    this.items[this.length] = item
    return this.length++
  }

  pop(): number | undefined {
    return this.length === 0 ? undefined : this.items[--this.length]
  }
}

/** The snapshots that a transaction reads from. Each shard's snapshot is taken when first needed, and then reused. */

import { Mutex } from '@orbitkv/base'
import { slotCount, slotOf } from '@orbitkv/routing/slots'
import { type Remote, RemoteSnapshot } from './reader.ts'
import type { CallOptions, Query } from './types.ts'

/** How long a transaction waits for a snapshot of all shards if it reads only some, since one of the others may be down. */
const optionalSnapshotMs = 1000

export class ShardSnapshots {
  readonly #remote: Remote
  readonly #options: CallOptions
  /** The parts of the snapshot token, each `FIRST-LAST.REVISION`: a range of slots and the revision to read it at. */
  readonly #parts: string[] = []
  readonly #slotsRead = new Set<number>()
  #hasReadRange = false
  #slotsCovered = 0
  #isWhole = false
  readonly #extensions = new Mutex()

  constructor(remote: Remote, options: CallOptions) {
    this.#remote = remote
    this.#options = options
  }

  /**
   * Whether the reads so far are serializable without validation, which holds if they come from a whole snapshot, touch
   * only one slot, or the store has only one shard. Reading from a single shard out of several is not enough: that
   * shard may have applied transactions on different slots in a different order than the other shards did.
   */
  get isSerializable(): boolean {
    return (
      this.#isWhole ||
      (!this.#hasReadRange && this.#slotsRead.size <= 1) ||
      (this.#parts.length === 1 && this.#slotsCovered === slotCount)
    )
  }

  /** Starts to take one snapshot of all shards for the reads that follow. If that fails, they take their own as usual. */
  takeWhole(earlier: ShardSnapshots): void {
    const options = { ...this.#options }
    if (earlier.#slotsCovered < slotCount) options.timeout = optionalSnapshotMs
    this.#extend({}, () => false, options).catch(() => {})
  }

  ofKey(key: Uint8Array): Promise<RemoteSnapshot> {
    const slot = slotOf(key, 0, key.length)
    this.#slotsRead.add(slot)
    return this.#extend({ key }, () => this.#covers(slot))
  }

  ofRange(bounds: Query): Promise<RemoteSnapshot> {
    this.#hasReadRange = true
    return this.#extend(bounds, () => this.#slotsCovered === slotCount)
  }

  #covers(slot: number): boolean {
    return this.#parts.map(slotsOf).some(([first, last]) => first <= slot && slot <= last)
  }

  /**
   * Takes any snapshots that `bounds` still needs, and returns the combined snapshot. Calls run one at a time, so that
   * concurrent reads of a shard share one snapshot.
   */
  #extend(bounds: Query, isCovered: () => boolean, options: CallOptions = this.#options): Promise<RemoteSnapshot> {
    return this.#extensions.run(async () => {
      if (!isCovered()) {
        const { token, isWhole } = await RemoteSnapshot.take(this.#remote, bounds, options)
        this.#isWhole = isWhole === true && this.#slotsCovered === 0
        for (const part of token.split(',')) {
          const [first, last] = slotsOf(part)
          if (this.#covers(first)) continue
          this.#parts.push(part)
          this.#slotsCovered += last - first + 1
        }
      }
      return new RemoteSnapshot(this.#remote, this.#parts.join(','))
    })
  }
}

function slotsOf(part: string): number[] {
  return part.split(/[-.]/, 2).map(Number)
}

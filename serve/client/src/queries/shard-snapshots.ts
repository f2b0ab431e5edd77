/** The snapshots that a transaction reads from. Each shard's snapshot is taken by its first read, and then reused. */

import { assert, hasCode, Mutex } from '@orbitkv/base'
import { slotCount, slotOf } from '@orbitkv/routing/slots'
import type { PackedEntry, PackedScan, PackedSnapshotRead } from '@orbitkv/wire'
import type { NamedKeyspace } from '../encoding.ts'
import { optionalSnapshotMs } from '../limits.ts'
import type { Remote } from '../reader.ts'
import type { CallOptions, Query, ReadOptions } from '../types.ts'
import { slotOfRange } from './ranges.ts'
import { takeSnapshot } from './snapshots.ts'

/** A read that takes a snapshot. */
type FirstRead<Result> = () => Promise<PackedSnapshotRead<Result>>

export class ShardSnapshots {
  readonly #remote: Remote
  readonly #options: CallOptions
  /** The parts of the snapshot token: each has a range of slots and the revision to read it at. */
  readonly #parts: [first: number, last: number, revision: number][] = []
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
    this.#extensions.run(() => this.#take({}, options)).catch(() => {})
  }

  /** Reads a key at the snapshot of its shard. */
  async get(keyspace: NamedKeyspace | undefined, key: Uint8Array): Promise<PackedEntry | undefined> {
    const { batcher } = this.#remote
    const { timeout, signal } = this.#options
    const options: ReadOptions = { timeout, signal, consistency: 'strong' }
    const slot = slotOf(key, 0, key.length)
    this.#slotsRead.add(slot)
    const readFirst: FirstRead<PackedEntry | undefined> = () =>
      batcher.run({ op: 'get', key, keyspace, takesSnapshot: true }, options)
    const first = this.#covers(slot) ? undefined : await this.#extend(slot, { key }, readFirst)
    if (first !== undefined) return first.result
    const at = this.#revisionOf(slot)
    assert(at !== undefined, 'the slot has a snapshot')
    return await batcher.run({ op: 'get', key, keyspace, at }, options)
  }

  /** Takes any snapshots that a range still needs. Resolves to the result of `read`, if that has taken them. */
  async ofRange<Result>(bounds: Pick<PackedScan, 'gte' | 'lt'>, read: FirstRead<Result>): Promise<Result | undefined> {
    const slot = slotOfRange(bounds)
    if (slot === undefined) this.#hasReadRange = true
    else this.#slotsRead.add(slot)
    return (await this.#extend(slot, bounds, read))?.result
  }

  /** The token of the snapshots so far. */
  get token(): string {
    return this.#parts.map(([first, last, revision]) => `${first}-${last}.${revision}`).join()
  }

  /** Concurrent reads of a shard share one snapshot, so they take theirs in turn. */
  #extend<Result>(
    slot: number | undefined,
    bounds: Query,
    read: FirstRead<Result>,
  ): Promise<PackedSnapshotRead<Result> | undefined> {
    return this.#extensions.run(async () => {
      if (this.#covers(slot)) return undefined
      let first: PackedSnapshotRead<Result> | undefined
      try {
        first = await read()
      } catch (error) {
        // A transaction can go on after this error, and needs the snapshot then.
        if (!hasCode(error, 'kv.wrong_type')) throw error
      }
      if (first === undefined) await this.#take(bounds)
      else this.#add(first.snapshot, false)
      return first
    })
  }

  /** Undefined stands for all slots. */
  #covers(slot: number | undefined): boolean {
    return slot === undefined ? this.#slotsCovered >= slotCount : this.#revisionOf(slot) !== undefined
  }

  #revisionOf(slot: number): number | undefined {
    return this.#parts.find(([first, last]) => first <= slot && slot <= last)?.[2]
  }

  async #take(bounds: Query, options: CallOptions = this.#options): Promise<void> {
    const { token, isWhole } = await takeSnapshot(this.#remote, bounds, options)
    this.#add(token, isWhole === true)
  }

  #add(token: string, isWhole: boolean): void {
    this.#isWhole = isWhole && this.#slotsCovered === 0
    for (const part of token.split(',')) {
      const [first, last, revision] = part.split(/[-.]/).map(Number)
      if (this.#revisionOf(first) !== undefined) continue
      this.#parts.push([first, last, revision])
      this.#slotsCovered += last - first + 1
    }
  }
}

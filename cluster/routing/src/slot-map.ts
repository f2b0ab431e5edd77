/** Assigns each hash slot to exactly one shard. Immutable: a change is a new map with a higher version. */

import { routingErrors } from './errors.ts'
import { type SlotRange, slotCount, slotOf, slotsOfShard } from './slots.ts'

/** The most shards that own slots in a cluster. Their ids count from 0, without gaps. */
export const shardCountMax = 4096
/** The most shards that a new cluster gets for balance alone. Placement has a further step beyond this many. */
export const earlyShardCountMax = 1024
/** Shards from this id on own no slots: each belongs to one service. */
export const serviceShardMin = 0x8000
/** The shard of the etcd API. */
export const etcdShard = serviceShardMin

export interface SlotAssignment extends SlotRange {
  readonly shard: number
}

export interface SlotMapData {
  readonly version: number
  /** In slot order, without gaps or overlaps. */
  readonly ranges: readonly SlotAssignment[]
}

export class SlotMap implements SlotMapData {
  readonly version: number
  readonly ranges: readonly SlotAssignment[]
  /** The shards that own slots, ascending. */
  readonly shards: readonly number[]
  readonly #shardBySlot = new Uint16Array(slotCount)
  readonly #rangesByShard = new Map<number, SlotAssignment[]>()
  readonly #ancestorByShard: number[] = []

  /** Equal runs of slots, as docs/formats/shards-v1.md defines them. */
  static even(shardCount: number): SlotMap {
    const ranges = Array.from({ length: shardCount }, (_, shard) => ({ shard, ...slotsOfShard(shard, shardCount) }))
    return new SlotMap({ version: 1, ranges })
  }

  /** Throws `routing.bad_slot_map`. */
  constructor({ version, ranges }: SlotMapData) {
    let next = 0
    for (const range of ranges) {
      const { first, last, shard } = range
      if (first !== next || !Number.isInteger(last) || last < first) {
        throw routingErrors.bad_slot_map({ problem: `expected a range from slot ${next}, found ${first}-${last}` })
      }
      if (!Number.isInteger(shard) || shard < 0 || shard >= serviceShardMin) {
        throw routingErrors.bad_slot_map({ problem: `shard ${shard} cannot own slots` })
      }
      this.#shardBySlot.fill(shard, first, last + 1)
      this.#rangesByShard.set(shard, [...this.rangesOf(shard), range])
      next = last + 1
    }
    if (next !== slotCount) throw routingErrors.bad_slot_map({ problem: `it has ${next} slots, not ${slotCount}` })
    this.version = version
    this.ranges = ranges
    this.shards = [...this.#rangesByShard.keys()].sort((a, b) => a - b)
    // Each version adds a shard, which gets the next id and the upper slots of its parent.
    const firstChild = this.shards.length - (version - 1)
    let ancestor = ranges[0].shard
    for (const { shard } of ranges) {
      if (shard < firstChild) ancestor = shard
      this.#ancestorByShard[shard] = ancestor
    }
  }

  /** The shard that had a slot in version 1. No split changes it. */
  ancestorOfSlot(slot: number): number {
    return this.#ancestorByShard[this.#shardBySlot[slot]]
  }

  shardOfSlot(slot: number): number {
    return this.#shardBySlot[slot]
  }

  shardOfKey(key: Uint8Array, start = 0, end: number = key.length): number {
    return this.shardOfSlot(this.shards.length === 1 ? 0 : slotOf(key, start, end))
  }

  rangesOf(shard: number): SlotAssignment[] {
    return this.#rangesByShard.get(shard)?.slice() ?? []
  }

  /** The next version, in which the slots from `first` to the end of its range belong to `child`. */
  split(first: number, child: number): SlotMap {
    const ranges = this.ranges.flatMap((range) =>
      range.first < first && first <= range.last
        ? [
            { ...range, last: first - 1 },
            { shard: child, first, last: range.last },
          ]
        : range,
    )
    return new SlotMap({ version: this.version + 1, ranges })
  }

  /** The highest slot of a shard, which is the first to leave it in a split; -1 if it has none. */
  lastSlotOf(shard: number): number {
    return this.#rangesByShard.get(shard)?.at(-1)?.last ?? -1
  }

  toJSON(): SlotMapData {
    return { version: this.version, ranges: this.ranges }
  }
}

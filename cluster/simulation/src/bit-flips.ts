/**
 * Flips bits in the logs of replicas, or makes their blocks unreadable. It never damages two copies of one batch, so
 * that every write can be recovered.
 */

import type { Random } from '@orbitkv/base'
import {
  entriesOf,
  findBatch,
  logDirectoryOf,
  newBatchHead,
  readWhole,
  segmentHeader,
  segmentHeaderBytes,
  segmentNumberOf,
} from '@orbitkv/log'
import { directBlockBytes } from '@orbitkv/runtime'
import type { Machine } from './machine.ts'

export interface StoredBatch {
  readonly path: string
  readonly offset: number
  readonly bytes: number
  readonly position: number
}

export class BitFlips {
  count = 0
  readonly #random: Random
  /** The damaged positions of all shards together, since a split copies batches with their positions. */
  readonly #positions = new Set<number>()

  constructor(random: Random) {
    this.#random = random
  }

  /** Damages each replica on a machine in one place, most often near the end of its log. Returns the places. */
  flipAtRandom(machine: Machine): string[] {
    const random = this.#random
    const shards = entriesOf(machine.disk, `${machine.path}/replicas`).filter((name) => /^\d+$/.test(name))
    return shards.flatMap((shard) => {
      const all = storedBatches(machine, Number(shard))
      // A running process has sealed segments mapped, and the page cache would hide damage to what it has read of them.
      const batches = all.filter(
        ({ path, position }) => !this.#positions.has(position) && (!machine.running || path === all.at(-1)!.path),
      )
      if (batches.length === 0) return []
      const { path, offset, bytes, position } = random.pick(batches.slice(-random.pick([1, 3, batches.length])))
      if (random.chance(3) && this.#spoil(machine, all, path, offset)) return `${path}, in the block of byte ${offset}`
      const isInHeader = random.chance(20) && !this.#positions.has(0)
      const at = isInHeader ? random.below(segmentHeaderBytes) : offset + random.below(bytes)
      this.#positions.add(isInHeader ? 0 : position)
      this.flip(machine, path, at)
      return `${path} at byte ${at}, ${isInHeader ? 'in its header' : `position ${position}`}`
    })
  }

  /** Makes a block unreadable, unless another copy of something in it is damaged. */
  #spoil(machine: Machine, batches: readonly StoredBatch[], path: string, offset: number): boolean {
    const start = offset - (offset % directBlockBytes)
    const isInBlock = (batch: StoredBatch): boolean =>
      batch.path === path && batch.offset < start + directBlockBytes && batch.offset + batch.bytes > start
    const positions = batches.filter(isInBlock).map(({ position }) => position)
    if (start === 0) positions.push(0)
    if (positions.some((position) => this.#positions.has(position))) return false
    for (const position of positions) this.#positions.add(position)
    this.count++
    machine.spoil(path, offset)
    return true
  }

  flip({ disk }: Machine, path: string, offset: number): void {
    this.count++
    disk.flipBit(path, offset, this.#random.below(8))
  }
}

/** The path of a replica's store; undefined while it has none, or a second one is being written. */
export function storePath({ disk, path }: Machine, shard: number): string | undefined {
  const replicasPath = `${path}/replicas`
  const [name, other] = entriesOf(disk, `${replicasPath}/${shard}`).filter((entry) => entry.startsWith('store-'))
  return name === undefined || other !== undefined ? undefined : `${replicasPath}/${shard}/${name}`
}

/** The valid batches in a replica's log files, in order. */
export function storedBatches(machine: Machine, shard: number): StoredBatch[] {
  const store = storePath(machine, shard)
  const names = store === undefined ? [] : entriesOf(machine.disk, logDirectoryOf(store))
  const batches: StoredBatch[] = []
  const head = newBatchHead()
  for (const name of names.filter((one) => segmentNumberOf(one) !== undefined)) {
    const path = `${logDirectoryOf(store!)}/${name}`
    const { bytes, size } = readWhole(machine.disk, path)
    const words = new Uint32Array(bytes.buffer)
    const seed = words[segmentHeader.seed / 4]
    for (
      let at: number = segmentHeaderBytes;
      findBatch(bytes, words, seed, at, size, head);
      at = head.offset + head.batchBytes
    )
      batches.push({ path, offset: head.offset, bytes: head.batchBytes, position: head.position })
  }
  return batches
}

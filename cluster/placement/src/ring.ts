/** A consistent-hash ring. Every node must compute the same one, so the hash is part of the format (cluster-v1.md). */

import { createHash } from 'node:crypto'

const virtualNodes = 256
export const ringSize = 2 ** 32
const nodesMax = 2 ** 20
/** The point of each shard, of which a cluster has a few thousand at most. Hashing them is a good part of a placement. */
const shardPoints = new Map<number, number>()

export class Ring<Node extends { readonly id: string }> {
  readonly #nodes: readonly Node[]
  /** `hash * nodesMax + node index`, ascending: a native sort of numbers is many times faster than one of objects. */
  readonly #points: Float64Array

  constructor(nodes: readonly Node[]) {
    this.#nodes = nodes.toSorted((a, b) => (a.id < b.id ? -1 : 1))
    this.#points = new Float64Array(nodes.length * virtualNodes)
    for (const [index, { id }] of this.#nodes.entries()) {
      const points = hashes(`node/${id}`, virtualNodes)
      for (let i = 0; i < virtualNodes; i++) this.#points[index * virtualNodes + i] = points[i] * nodesMax + index
    }
    this.#points.sort()
  }

  /** Every node once, clockwise from the shard's point, with its distance from there. */
  *walk(shard: number): Generator<{ readonly node: Node; readonly distance: number }> {
    const start = shardPoints.get(shard) ?? hashes(`shard/${shard}`, 1)[0]
    shardPoints.set(shard, start)
    const seen = new Set<Node>()
    for (let index = this.#successor(start); seen.size < this.#nodes.length; index++) {
      const point = this.#points[index % this.#points.length]
      const hash = Math.floor(point / nodesMax)
      const node = this.#nodes[point - hash * nodesMax]
      if (seen.has(node)) continue
      seen.add(node)
      yield { node, distance: hash < start ? hash - start + ringSize : hash - start }
    }
  }

  #successor(hash: number): number {
    let low = 0
    let high = this.#points.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#points[middle] < hash * nodesMax) low = middle + 1
      else high = middle
    }
    return low
  }
}

export function hashes(name: string, count: number): number[] {
  const digest = createHash('shake128', { outputLength: 4 * count })
    .update(name)
    .digest()
  return Array.from({ length: count }, (_, index) => digest.readUInt32LE(4 * index))
}

/** A consistent-hash ring. Every node must compute the same one, so the hash is part of the format (cluster-v1.md). */

import { createHash } from 'node:crypto'

const virtualNodes = 256

export class Ring<Node extends { readonly id: string }> {
  readonly #points: { readonly hash: number; readonly node: Node }[]
  readonly #nodeCount: number

  constructor(nodes: readonly Node[]) {
    this.#nodeCount = nodes.length
    this.#points = nodes.flatMap((node) => hashes(`node/${node.id}`, virtualNodes).map((hash) => ({ hash, node })))
    this.#points.sort((a, b) => a.hash - b.hash || (a.node.id < b.node.id ? -1 : 1))
  }

  /** Every node once, clockwise from the shard's point. */
  *walk(shard: number): Generator<Node> {
    const seen = new Set<Node>()
    for (let index = this.#successor(hashes(`shard/${shard}`, 1)[0]); seen.size < this.#nodeCount; index++) {
      const { node } = this.#points[index % this.#points.length]
      if (seen.has(node)) continue
      seen.add(node)
      yield node
    }
  }

  #successor(hash: number): number {
    let low = 0
    let high = this.#points.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#points[middle].hash < hash) low = middle + 1
      else high = middle
    }
    return low
  }
}

function hashes(name: string, count: number): number[] {
  const digest = createHash('shake128', { outputLength: 4 * count })
    .update(name)
    .digest()
  return Array.from({ length: count }, (_, index) => digest.readUInt32LE(4 * index))
}

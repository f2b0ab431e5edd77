/**
 * Picks a random key without a rank index, in a number of seeks that grows with the depth of the keys' trie.
 *
 * A walk from the root takes a random branch at each node, which favours keys in small subtrees. The product of the
 * branch counts tells by how much, so rejection sampling corrects it (Olken and Rotem, "Random Sampling from B+ Trees").
 * Every key can be picked. Chances are equal unless subtrees differ greatly in size or the keys' alphabet has gaps.
 */

import type { Random } from '@orbitkv/base'
import { prefixEnd } from '@orbitkv/bytes'
import type { Range } from './contract.ts'

/** With up to this many keys, stepping to a random offset is as cheap as a trie walk, and exactly uniform. */
export const steppedKeysMax = 512
/**
 * A subtree of up to this many keys is read whole, as a leaf. That is enough for keys that differ only in one final
 * decimal digit.
 */
const leafKeysMax = 12
/** A key that walks reach up to this many times less often than average is still picked with uniform probability. */
const imbalanceMax = 4
/** After this many rejected walks, each further rejection doubles the chance of accepting a key. */
const strictWalksMax = 64
/** A special branch that stands for the key equal to the node's prefix. */
const endOfKey = -1

/** Returns copies of the keys in a range. */
export type ReadKeys = (range: Range) => Uint8Array[]

interface Node {
  readonly prefix: Uint8Array
  /**
   * The byte values that may follow the prefix. A branch is removed once it is found empty or its keys are rejected.
   */
  branches: number[]
  readonly children: Map<number, Node>
}

/** Picks a random key among the `count` keys that start with `prefix`. Returns undefined if there is none. */
export function randomKey(read: ReadKeys, prefix: Uint8Array, count: number, random: Random): Uint8Array | undefined {
  const trie = new Trie(read, random)
  let root: Node | undefined
  for (let walks = 0; ; walks++) {
    if (root === undefined || root.branches.length === 0) {
      const keys = read({ ...startingWith(prefix), limit: leafKeysMax + 1 })
      if (keys.length <= leafKeysMax) return keys.length === 0 ? undefined : random.pick(keys)
      root = trie.node(prefix, keys)
    }
    const key = trie.walk(root, (imbalanceMax * count) / 2 ** Math.max(0, walks - strictWalksMax))
    if (key !== undefined) return key
  }
}

class Trie {
  readonly #read: ReadKeys
  readonly #random: Random

  constructor(read: ReadKeys, random: Random) {
    this.#read = read
    this.#random = random
  }

  /** The node at which the keys with a prefix diverge, given the first few of them. */
  node(prefix: Uint8Array, [first, second]: readonly Uint8Array[]): Node {
    const [last] = this.#read({ ...startingWith(prefix), reverse: true, limit: 1 })
    let depth = prefix.length
    while (depth < first.length && first[depth] === last[depth]) depth++
    const branches = depth === first.length ? [endOfKey] : []
    for (let byte = first[depth] ?? second[depth]; byte <= last[depth]; byte++) branches.push(byte)
    return { prefix: first.subarray(0, depth), branches, children: new Map() }
  }

  /**
   * Walks to a random key. Returns undefined if the leaf is rejected. Picks are uniform for subtrees of up to `capacity`
   * keys.
   */
  walk(node: Node, capacity: number): Uint8Array | undefined {
    const random = this.#random
    while (node.branches.length > 0) {
      const branch = random.pick(node.branches)
      const share = capacity / node.branches.length
      const child = node.children.get(branch) ?? this.#child(node, branch)
      if (Array.isArray(child)) {
        remove(node, branch, branch + 1)
        if (child.length === 0) continue
        return (random.uint32() / 2 ** 32) * share < child.length ? random.pick(child) : undefined
      }
      node.children.set(branch, child)
      const key = this.walk(child, share)
      if (child.branches.length === 0) remove(node, branch, branch + 1)
      return key
    }
    return undefined
  }

  /** Reads the subtree under a branch. Returns its keys if they fit in a leaf, and otherwise a new node. */
  #child(node: Node, branch: number): Node | Uint8Array[] {
    if (branch === endOfKey) return [node.prefix]
    const depth = node.prefix.length
    const prefix = Uint8Array.of(...node.prefix, branch)
    const following = this.#read({ ...startingWith(node.prefix), gte: prefix, limit: leafKeysMax + 1 })
    remove(node, branch, following[0]?.[depth] ?? branch)
    const keys = following.filter((key) => key[depth] === branch)
    return keys.length > leafKeysMax ? this.node(prefix, keys) : keys
  }
}

function remove(node: Node, start: number, end: number): void {
  node.branches = node.branches.filter((branch) => branch < start || branch >= end)
}

function startingWith(prefix: Uint8Array): Range {
  const end = prefixEnd(prefix)
  return end === undefined ? { gte: prefix } : { gte: prefix, lt: end }
}

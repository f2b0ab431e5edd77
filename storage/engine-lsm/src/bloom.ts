/**
 * The key hash, and Bloom filters whose bits for one key share a 64-byte line, so that a probe costs one cache miss.
 * Both are part of the file format: docs/formats/lsm-v1.md
 */

const lineBytes = 64
const probes = 6
const golden = 0x9e3779b1

export function hashKey(key: Uint8Array, start: number, end: number): number {
  let hash = end - start
  let at = start
  for (; at + 4 <= end; at += 4) {
    const word = key[at]! | (key[at + 1]! << 8) | (key[at + 2]! << 16) | (key[at + 3]! << 24)
    hash = Math.imul(hash ^ word, golden)
    hash ^= hash >>> 15
  }
  for (; at < end; at++) {
    hash = Math.imul(hash ^ key[at]!, golden)
    hash ^= hash >>> 15
  }
  hash = Math.imul(hash, 0x85ebca6b)
  return hash ^ (hash >>> 13)
}

export function filterBytes(keyCount: number, bitsPerKey: number): number {
  return Math.ceil((keyCount * bitsPerKey) / (8 * lineBytes)) * lineBytes
}

export function addToFilter(filter: Uint8Array, hash: number): void {
  const line = lineOf(filter, hash)
  for (let i = 0; i < probes; i++) {
    hash = Math.imul(hash, golden)
    filter[line + (hash >>> 26)]! |= 1 << ((hash >>> 23) & 7)
  }
}

/** An empty filter excludes nothing. */
export function mayContain(filter: Uint8Array, hash: number): boolean {
  if (filter.length === 0) return true
  const line = lineOf(filter, hash)
  for (let i = 0; i < probes; i++) {
    hash = Math.imul(hash, golden)
    if ((filter[line + (hash >>> 26)]! & (1 << ((hash >>> 23) & 7))) === 0) return false
  }
  return true
}

function lineOf(filter: Uint8Array, hash: number): number {
  return ((hash & 0x7fffffff) % (filter.length / lineBytes)) * lineBytes
}

/**
 * Unpredictable random numbers for ids, checksum seeds and random choices. Code that must be reproducible uses a seeded
 * `Random` from @orbitkv/base instead, and tests inject one.
 */

/** Returns an integer in [0, 2^32). */
export type RandomUint32 = () => number

const batchSize = 64
const drawn = new Uint32Array(batchSize)
let left = 0

export const realRandomUint32: RandomUint32 = () => {
  if (left === 0) {
    crypto.getRandomValues(drawn)
    left = batchSize
  }
  left--
  return drawn[left]
}

/** 128 random bits, as letters, digits and hyphens. */
export function randomId(): string {
  return Array.from({ length: 4 }, () => realRandomUint32().toString(36)).join('-')
}

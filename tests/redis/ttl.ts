/** Compares times to live, which count down while a test runs. */

import type { Reply } from './resp.ts'

/**
 * Whether two results of TTL can belong to the same time to live, set after `startMs`. TTL rounds to the nearest second, so
 * they must be equal for the first half second.
 */
export function isSameTtl(one: number, other: number, startMs: number): boolean {
  return one > 0 && other > 0 && Math.abs(one - other) <= Math.round((Date.now() - startMs) / 1000)
}

/** False for any other command, and for keys without a time to live. */
export function areSameTtlReplies([name]: readonly unknown[], one: Reply, other: Reply, startMs: number): boolean {
  if (name !== 'TTL' || !('integer' in one) || !('integer' in other)) return false
  return isSameTtl(Number(one.integer), Number(other.integer), startMs)
}

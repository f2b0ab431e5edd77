/** Exponential backoff: the delay before a retry doubles with each earlier one. The caller adds any jitter. */

export function backoffMs(retries: number, firstMs: number, msMax: number): number {
  return Math.min(firstMs * 2 ** retries, msMax)
}

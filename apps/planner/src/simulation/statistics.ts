/** Random variates and confidence intervals for the simulation. Only the `Estimate` type is used outside it. */

import { assert, type Random } from '@orbitkv/base'

/** A probability, or a share of time, with its 95% confidence interval. */
export interface Estimate {
  readonly value: number
  readonly low: number
  readonly high: number
  /**
   * `counted`: observed directly in whole-cluster runs. `importance sampling`: from simulating one partition with
   * inflated failure rates and reweighting the results. `union bound`: that estimate, summed over partitions.
   */
  readonly method: 'counted' | 'importance sampling' | 'union bound'
}

/** The 97.5th percentile of the standard normal distribution. */
const z = 1.959963984540054

/** A uniform random number in the open interval (0, 1). */
export const unit = (random: Random): number => (random.uint32() + 0.5) / 2 ** 32

/** Draws an exponentially distributed duration with this mean. Returns Infinity if the mean is Infinity. */
export const exponential = (random: Random, mean: number): number => -Math.log(unit(random)) * mean

/**
 * The 97.5th percentile of Student's t-distribution, by a series in 1/degrees (Abramowitz and Stegun, Handbook of
 * Mathematical Functions, 26.7.5). Accurate to 1% for 3 or more degrees of freedom.
 */
export function studentPoint(degrees: number): number {
  assert(degrees >= 1, 'an interval needs at least two samples')
  const first = (z ** 3 + z) / 4
  const second = (5 * z ** 5 + 16 * z ** 3 + 3 * z) / 96
  const third = (3 * z ** 7 + 19 * z ** 5 + 17 * z ** 3 - 15 * z) / 384
  return z + first / degrees + second / degrees ** 2 + third / degrees ** 3
}

/** The mean of independent samples, and the half-width of its 95% confidence interval. */
export function meanInterval(sum: number, sumOfSquares: number, count: number): { mean: number; halfWidth: number } {
  const mean = sum / count
  const variance = Math.max(0, (sumOfSquares - sum * mean) / (count - 1))
  return { mean, halfWidth: studentPoint(count - 1) * Math.sqrt(variance / count) }
}

/**
 * The Wilson score interval for `hits` successes in `count` trials (E. B. Wilson, Probable Inference, the Law of
 * Succession, and Statistical Inference, 1927). Unlike the normal approximation, it has nonzero width at 0 and `count`
 * hits.
 */
export function wilsonInterval(hits: number, count: number): Omit<Estimate, 'method'> {
  const share = hits / count
  const scale = 1 + z ** 2 / count
  const centre = (share + z ** 2 / (2 * count)) / scale
  const halfWidth = (z / scale) * Math.sqrt((share * (1 - share)) / count + z ** 2 / (4 * count ** 2))
  return {
    value: share,
    low: hits === 0 ? 0 : Math.max(0, centre - halfWidth),
    high: hits === count ? 1 : Math.min(1, centre + halfWidth),
  }
}

/** Converts unavailability to availability, which swaps the interval's bounds. */
export const complement = ({ value, low, high, method }: Estimate): Estimate => ({
  value: 1 - value,
  low: 1 - high,
  high: 1 - low,
  method,
})

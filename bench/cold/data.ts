/** What the parts of the benchmark share: their options, keys and values. */

import { Random } from '@orbitkv/base'
import type { BenchOptions } from '../harness/bench.ts'
import type { Findings } from '../harness/report.ts'

export interface ColdOptions extends BenchOptions {
  readonly keys: number
  readonly rounds: number
}

export interface ColdParts {
  readonly names: readonly string[]
  /** Runs those of the parts that the options select. */
  readonly run: (options: ColdOptions) => Promise<Partial<Findings>>
}

export const valueBytes = 1000
/** The rate of a cloud volume. */
export const throttledReadsPerSecond = 3000

/** A fifth of the data, counting a KiB for each record. */
export function limitBytesFor(keys: number): number {
  return Math.round((keys * 1024) / 5)
}

/** Scatters the numbers below 2^32, without collisions. */
function scatter(number: number): number {
  const once = Math.imul(number ^ (number >>> 16), 0x85ebca6b)
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35)
  return (twice ^ (twice >>> 16)) >>> 0
}

/** Keys of consecutive numbers are far apart in key order, as in YCSB. */
export function keyOf(number: number): Buffer {
  return Buffer.from(`user${String(scatter(number)).padStart(10, '0')}`, 'latin1')
}

const noise = Buffer.from(new Random(1).bytes(4 * 2 ** 20).buffer)

/** A key's value, which does not compress. It is a view that the caller must not change. */
export function valueOf(number: number): Buffer {
  const start = scatter(number) % (noise.length - valueBytes)
  return noise.subarray(start, start + valueBytes)
}

/** Returns a function that draws key numbers: uniformly, or with YCSB's skew (Zipf 0.99; J. Gray et al., 1994). */
export function chooser(kind: 'uniform' | 'zipfian', keys: number, random: Random): () => number {
  if (kind === 'uniform') return () => random.below(keys)
  const exponent = 0.99
  let zeta = 0
  for (let rank = 1; rank <= keys; rank++) zeta += rank ** -exponent
  const firstTwo = 1 + 2 ** -exponent
  const eta = (1 - (2 / keys) ** (1 - exponent)) / (1 - firstTwo / zeta)
  return () => {
    const uniform = random.uint32() / 2 ** 32
    const rank =
      uniform * zeta < firstTwo
        ? Number(uniform * zeta >= 1)
        : Math.floor(keys * (eta * uniform - eta + 1) ** (1 / (1 - exponent)))
    // Popular keys must not be neighbours in the log.
    return scatter(rank + keys) % keys
  }
}

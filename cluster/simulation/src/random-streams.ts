/**
 * One generator for each source of chance. A change that draws one more id, or makes one more disk call, then leaves the
 * faults that a seed draws as they were.
 */

import { Random } from '@orbitkv/base'

export interface RandomStreams {
  /** What clients and operators do. */
  readonly workload: Random
  /** Which fault comes next, where and for how long. */
  readonly schedule: Random
  /** The details of each fault. */
  readonly faults: Random
  /** All that the code under test draws: ids, checksum seeds and jitter. */
  readonly ids: Random
  /** The workers and clock rate of each process. */
  readonly processes: Random
  readonly disks: Random
  readonly coordinator: Random
}

export function randomStreams(seed: number): RandomStreams {
  const seeds = new Random(seed)
  const next = (): Random => new Random(seeds.uint32())
  return {
    workload: next(),
    schedule: next(),
    faults: next(),
    ids: next(),
    processes: next(),
    disks: next(),
    coordinator: next(),
  }
}

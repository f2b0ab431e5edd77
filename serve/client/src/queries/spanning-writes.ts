/** Lets the writes across shards of one turn share a request, and so a two-phase commit. */

import type { PackedOutcome } from '@orbitkv/wire'
import { type AtomicWrite, weightOf } from '../atomic-write.ts'
import { slotOfKey } from '../nodes.ts'
import type { Remote } from '../reader.ts'
import type { WriteOptions } from '../types.ts'

/** Sends a write that is in its turn, and needs several shards. `alone` sends it in a request of its own. */
export function sendAcross(
  { transport: { nodes, retriesWrites }, batcher }: Remote,
  write: AtomicWrite,
  options: WriteOptions,
  alone: () => Promise<PackedOutcome>,
): Promise<PackedOutcome> {
  const { operations, conditions, hasClaims } = write
  const weight = weightOf(write, options)
  if (weight === undefined || operations.length === 0 || !retriesWrites) return alone()
  // The first is the coordinator's.
  const [first, ...others] = new Set([...operations, ...conditions].map(({ key }) => nodes.rangeOf(slotOfKey(key))))
  const span = `${first} ${hasClaims ? 'all' : others.sort()}`
  return batcher.run({ op: 'write', key: '', write }, options, { weight, span, alone })
}

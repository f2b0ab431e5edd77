/**
 * Lets an intact replica take the end of the log from a damaged one that is ahead of it, so that one of them can lead.
 *
 * This is safe at any time, like a late message from that log's leader: the log stays a prefix of some leader's log,
 * nothing is acknowledged, and an entry that a more advanced log contradicts cannot have committed.
 */

import { decodeShipped } from '@orbitkv/log'
import type { ReplicaLog } from '@orbitkv/store'
import { compareEntries, epochAt, type LogHead } from './core/epochs.ts'
import { nodeOf, votersOf } from './core/quorum.ts'
import type { State } from './directory.ts'
import type { CallReplica, ReplicaStatus } from './protocol.ts'

/** The replica cannot be fenced during a call, so a long catch-up is spread over several calls. */
const stepsMax = 64

/** The replica must have no role, and a fence at or above the epoch of `source`. */
export async function catchUp(log: ReplicaLog, source: LogHead, call: CallReplica): Promise<void> {
  const fetch = (position: number): Promise<Uint8Array | undefined> =>
    call(nodeOf(source.replica), 'batches', position, source)
  for (let step = 0; step < stepsMax; step++) {
    const epochs = log.epochs()
    const epoch = epochAt(epochs, log.head)
    if (compareEntries(source, { epoch, position: log.head }) <= 0) break
    if (epoch !== source.epoch && log.head > log.committed) {
      const position = Math.min(log.head, source.position)
      const bytes = await fetch(position)
      if (bytes === undefined) break
      const [theirs] = decodeShipped(bytes)
      if (theirs.epoch !== epochAt(epochs, position)) {
        await log.truncateAfter(position - 1)
        continue
      }
    }
    const bytes = await fetch(log.head + 1)
    if (bytes === undefined) break
    log.append(bytes)
  }
  await log.sync()
}

/** The other voters that are damaged. */
export function damagedPeers(
  { id, fence }: Pick<State, 'id' | 'fence'>,
  statuses: readonly ReplicaStatus[],
): ReplicaStatus[] {
  const others = votersOf(fence).filter((voter) => voter !== id)
  return statuses.filter(({ head }) => head.damage !== undefined && others.includes(head.replica))
}

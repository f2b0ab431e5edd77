/** Raft's safety properties, checked on the replicas' logs. They fail sooner than a client could notice. */

import assert from 'node:assert/strict'
import type { ReplicaLog } from '@orbitkv/store'

/** For one shard. An entry is identified by its position and epoch. */
export class Invariants {
  readonly #leaders = new Set<number>()
  /** By position - 1: the entry's epoch, and the epoch of the replica on which it was first seen committed. */
  readonly #committed: { readonly epoch: number; readonly seenIn: number }[] = []

  /** The highest epoch that has had a leader. */
  get newestEpoch(): number {
    return Math.max(0, ...this.#leaders)
  }

  /** No two replicas commit different entries at one position. */
  observe(log: ReplicaLog, seenIn: number): void {
    for (const [index, epoch] of entryEpochs(log, log.committed).entries()) {
      this.#committed[index] ??= { epoch, seenIn }
      if (this.#committed[index].epoch !== epoch) assert.fail(`two entries committed at position ${index + 1}`)
    }
  }

  /** An epoch has one leader, and it has all that committed in earlier epochs. */
  elected(log: ReplicaLog, leaderEpoch: number): void {
    assert.ok(!this.#leaders.has(leaderEpoch), `two leaders in epoch ${leaderEpoch}`)
    this.#leaders.add(leaderEpoch)
    const entries = entryEpochs(log, log.head)
    const missing = this.#committed.findIndex(
      ({ epoch, seenIn }, index) => seenIn < leaderEpoch && entries[index] !== epoch,
    )
    assert.ok(missing < 0, `the leader of epoch ${leaderEpoch} lacks committed position ${missing + 1}`)
  }
}

function entryEpochs(log: ReplicaLog, count: number): number[] {
  const entries = new Array<number>(count).fill(0)
  for (const { epoch, start } of log.epochs()) entries.fill(epoch, start - 1)
  return entries
}

/** Removes the index entries of the actors that moved to the other shard in a split. */

import type { Range } from '@orbitkv/engine'
import { attempts, type Shard } from '@orbitkv/shard'
import { Batch, type BatchTarget } from './batch.ts'
import { directoryKeyspace, dueKeyspace, parseDueKey, parseRunIndexKey, runIndexKeyspace, slotOfActor } from './keys.ts'

const entriesPerStep = 2000

const slotOfEntry: readonly (readonly [keyspace: number, slotOf: (key: Buffer) => number])[] = [
  [directoryKeyspace, (key) => slotOfActor(key.toString('utf8', key.indexOf(0) + 1))],
  [dueKeyspace, (key) => parseDueKey(key).timerKey.readUInt16BE(0)],
  [runIndexKeyspace, (key) => parseRunIndexKey(key).address.slot],
]

/** The slot of the actor that a record belongs to, in any keyspace of the actors. */
export function slotOfActorRecord(keyspace: number, key: Buffer): number {
  return slotOfEntry.find(([index]) => index === keyspace)?.[1](key) ?? key.readUInt16BE(0)
}

export function* sweepIndexes(shard: Shard, target: BatchTarget): Iterable<Promise<void> | undefined> {
  for (const [keyspace, slotOf] of slotOfEntry) {
    for (let gt: Buffer | undefined = Buffer.alloc(0); gt !== undefined; yield) {
      const range: Range = { gt, limit: entriesPerStep }
      gt = yield* attempts((): Buffer | undefined => {
        const keys = target.records.keys(keyspace, range)
        const batch = new Batch(target)
        for (const key of keys) if (!shard.owns(slotOf(key))) batch.unindex(keyspace, key)
        batch.write()
        return keys.at(-1)
      })
    }
  }
}

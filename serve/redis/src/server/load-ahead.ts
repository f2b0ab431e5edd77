/**
 * While a client's command waits for the disk, loads the data of the commands behind it, so that the reads of a pipeline
 * overlap. This is only a hint: each command still loads whatever it lacks when it runs.
 *
 * A round starts one read for each key. A key may need more, such as an element after its collection's header, so the first
 * miss after the rounds have ended goes over the same commands again.
 */

import { Loads, missed } from '@orbitkv/engine'
import { slotOf } from '@orbitkv/routing'
import type { Owner } from '@orbitkv/store'
import { Uses, usesOf } from '../access/key-uses.ts'
import { headerOf } from '../collections/collections.ts'
import { ElementKey, generationStart } from '../collections/element-keys.ts'
import { elementKeyspace, redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import type { Client } from '../connection/client.ts'
import { type Command, hasArity } from '../core/command.ts'
import { Arguments } from '../protocol/arguments.ts'
import type { Placement } from '../workers/placement.ts'
import type { Turns } from './turns.ts'

/** The limits on the commands of a client that are loaded before their turn, and on the keys of one round. */
const commandsAheadMax = 128
const keysAheadMax = 1024

const collectionGroups: readonly string[] = ['hash', 'list', 'set', 'sorted-set', 'stream', 'geo']
const args = new Arguments()
const uses = new Uses()
const elementKey = new ElementKey()

/** Starts a round for those of the client's buffered commands that no running round covers. */
export function loadAhead(client: Client, { executor, shards }: Turns, placement: Placement | undefined): void {
  const { parser, database } = client
  const loads = new Loads()
  const touchKeys = (): void => {
    for (let keyCount = 0; keyCount < keysAheadMax && parser.lookAhead(args, commandsAheadMax); ) {
      const command = executor.find(args)
      if (command?.keys === undefined || !hasArity(command, args.count)) continue
      usesOf(command, args, 0, uses)
      for (let i = 0; i < uses.keyCount && keyCount < keysAheadMax; i++, keyCount++) {
        const { bytes, start, end } = uses.keys[i]
        const id = client.shard?.id ?? placement?.slots.shardOfSlot(slotOf(bytes, start, end))
        const shard = id === undefined ? shards.home : shards.get(id)
        const runsHere = shard?.isLeader === true || client.isLane || client.consistency !== 'strong'
        if (runsHere && shard?.databases.mayMiss) touch(shard.databases.ownerOf(database), command, start, end)
      }
    }
  }
  if (loads.attempt(() => Loads.probe(touchKeys)) !== missed) return
  client.loadRounds++
  void loads.wait().then(() => --client.loadRounds === 0 && parser.restartLookAhead())
}

/** Reads a key of the command in `args`, and of a collection the element that it names or else the first. */
function touch(owner: Owner, { group, elementAt = args.count }: Command, start: number, end: number): void {
  try {
    const record = owner.get(redisKeyspace, args.bytes, start, end)
    if (record === undefined || record.tag === stringTag || !collectionGroups.includes(group)) return
    const { generation } = headerOf(record)
    if (elementAt >= args.count) {
      for (const _ of owner.range(elementKeyspace, { gte: generationStart(generation), limit: 1 })) break
    } else {
      elementKey.element(generation, args.bytes, args.start(elementAt), args.end(elementAt))
      owner.get(elementKeyspace, elementKey.bytes, 0, elementKey.end)
    }
  } catch {
    // A miss has started its load. The command itself reports any other error.
  }
}

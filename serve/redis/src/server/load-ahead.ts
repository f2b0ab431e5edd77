/**
 * While a client's command waits for the disk, loads the data of the commands behind it, so that the reads of a pipeline
 * overlap. This is only a hint: each command still loads whatever it lacks when it runs.
 */

import { load } from '@orbitkv/engine'
import { slotOf } from '@orbitkv/routing'
import { Uses, usesOf } from '../access/key-uses.ts'
import { headerOf } from '../collections/collections.ts'
import { ElementKey, generationStart } from '../collections/element-keys.ts'
import { elementKeyspace, redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import type { Client } from '../connection/client.ts'
import { hasArity } from '../core/command.ts'
import { Arguments } from '../protocol/arguments.ts'
import type { Placement } from '../workers/placement.ts'
import type { Executor } from './executor.ts'
import type { RedisShard } from './redis-shard.ts'
import type { Shards } from './shards.ts'

/** The limits on the commands of a client that are loaded before their turn, and on the keys of one round. */
const commandsAheadMax = 128
const keysAheadMax = 1024

/** A collection, and the member that a command names. Without one, the command is taken to start at the first element. */
interface ElementUse {
  readonly key: Uint8Array
  readonly member: Uint8Array | undefined
}

interface Wanted {
  /** The start and end of each key in the parser's buffer. */
  readonly spans: number[]
  readonly elements: ElementUse[]
}

const collectionGroups: readonly string[] = ['hash', 'list', 'set', 'sorted-set', 'stream', 'geo']
const args = new Arguments()
const uses = new Uses()
const elementKey = new ElementKey()

/** Starts the loads of the client's buffered commands that no earlier call has seen. The promises never reject. */
export function loadAhead(
  client: Client,
  executor: Executor,
  shards: Shards,
  placement: Placement | undefined,
): (Promise<void> | undefined)[] {
  const { parser, database } = client
  const wantedByShard = new Map<RedisShard, Wanted>()
  for (let keys = 0; keys < keysAheadMax && parser.lookAhead(args, commandsAheadMax); ) {
    const command = executor.find(args)
    if (command?.keys === undefined || !hasArity(command, args.count)) continue
    const { keys: used, keyCount } = usesOf(command, args, 0, uses)
    for (let i = 0; i < keyCount && keys < keysAheadMax; i++, keys++) {
      const { bytes, start, end } = used[i]
      const id = client.shard?.id ?? placement?.slots.shardOfSlot(slotOf(bytes, start, end))
      const shard = id === undefined ? shards.home : shards.get(id)
      if (shard?.owner.mayMiss !== true || (!shard.isLeader && !client.isLane && client.consistency === 'strong'))
        continue
      const wanted = wantedByShard.get(shard) ?? { spans: [], elements: [] }
      wantedByShard.set(shard, wanted)
      if (!collectionGroups.includes(command.group)) wanted.spans.push(start, end)
      else {
        const { elementAt = args.count } = command
        const member = elementAt < args.count ? args.copy(elementAt) : undefined
        wanted.elements.push({ key: new Uint8Array(bytes.subarray(start, end)), member })
      }
    }
  }
  return [...wantedByShard].flatMap(([shard, { spans, elements }]) => [
    shard.owner.loadKeys?.(shard.databases.keyspaceOf(database), args.bytes, Uint32Array.from(spans), spans.length / 2),
    load(elements.length, (index) => readElement(shard, database, elements[index])),
  ])
}

function readElement({ databases, isStopped }: RedisShard, database: number, { key, member }: ElementUse): void {
  if (isStopped) return
  const owner = databases.ownerOf(database)
  const record = owner.get(redisKeyspace, key, 0, key.length)
  if (record === undefined || record.tag === stringTag) return
  const { generation } = headerOf(record)
  if (member === undefined) {
    for (const _ of owner.range(elementKeyspace, { gte: generationStart(generation), limit: 1 })) break
  } else {
    elementKey.element(generation, member, 0, member.length)
    owner.get(elementKeyspace, elementKey.bytes, 0, elementKey.end)
  }
}

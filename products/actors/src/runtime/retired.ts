/** Finds and deletes the stored data of actor types that the module no longer defines. */

import { gather } from '@orbitkv/engine'
import { actorErrors } from '../api/errors.ts'
import type { CensusReply, PurgeReply, PurgeRequest } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, channelTag, directoryKeyspace, keyspaces, parsePeer, rangeOf } from '../storage/keys.ts'
import { deleteActor } from './effects.ts'
import type { Environment } from './environment.ts'

/** These limit how long one step of a purge blocks the event loop. */
const actorsPerStep = 200
const timersPerStep = 2000

/** Counts the stored actors of every type, hosted or not. */
export function census({ owner, records }: Environment): CensusReply {
  const counts: CensusReply = []
  for (let gte: Buffer = Buffer.alloc(0); ; ) {
    const [key] = records.keys(directoryKeyspace, { gte, limit: 1 })
    if (key === undefined) return counts
    const prefix = key.subarray(0, key.indexOf(0) + 1)
    const range = rangeOf(prefix)
    counts.push([prefix.toString('utf8', 0, prefix.length - 1), owner.count(directoryKeyspace, range)])
    gte = range.lt
  }
}

/**
 * Runs one step of a purge, which deletes the type's actors and then the undelivered messages to them. Messages that
 * those actors sent are still delivered.
 */
export function purge(environment: Environment, { type, cursor }: PurgeRequest): PurgeReply {
  if (environment.registry.find(type) !== undefined) throw actorErrors.still_hosted({ type })
  return cursor ? purgeMessages(environment, type, cursor) : purgeActors(environment, type)
}

function purgeActors(environment: Environment, type: string): PurgeReply {
  const { records } = environment
  const keys = records.keys(directoryKeyspace, { ...rangeOf(Buffer.from(`${type}\0`)), limit: actorsPerStep })
  const addresses = keys.map((key) => new ActorAddress({ type, id: key.toString('utf8', type.length + 1) }))
  // Reads after the first write would block, so a batch for each actor is built first, for the sake of its loads.
  if (environment.owner.mayMiss)
    gather(keys.length, (index) => deleteActor(new Batch(environment), environment, addresses[index], undefined))
  let actors = 0
  for (const [index, key] of keys.entries()) {
    const address = addresses[index]
    const batch = new Batch(environment)
    // After a split, the index of actors may still list actors that moved to the other shard.
    if (records.has('states', address.prefix)) actors++
    else batch.unindex(directoryKeyspace, key)
    deleteActor(batch, environment, address, undefined)
    batch.write()
  }
  return { actors, messages: 0, cursor: keys.length === actorsPerStep ? '' : '00' }
}

function purgeMessages(environment: Environment, type: string, cursor: string): PurgeReply {
  const { records } = environment
  const keys = records.keys(keyspaces.timers, { gt: Buffer.from(cursor, 'hex'), limit: timersPerStep })
  const batch = new Batch(environment)
  let messages = 0
  for (const key of keys) {
    const { address, suffix } = ActorAddress.parse(key)
    const peer = suffix.slice(channelTag.length)
    if (!suffix.startsWith(channelTag) || parsePeer(peer).type !== type) continue
    messages += records.count('outbox', address.range(peer))
    batch.deleteAll('outbox', address, peer)
    batch.setTimer(key, undefined)
  }
  batch.write()
  return { actors: 0, messages, cursor: keys.length === timersPerStep ? keys.at(-1)?.toString('hex') : undefined }
}

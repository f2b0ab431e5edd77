/**
 * Synchronizes a stream from source to target: entries with their ids, the last id, the counters, consumer groups,
 * consumers and pending entries.
 *
 * Invariant: if the source does not change during the call, both sides are equal afterwards, except for what no command
 * can set: pending entries whose stream entry was deleted, and the time a consumer was last seen. A concurrent deletion
 * is not an error. The key counts as changed, and the deletion triggers another sync.
 */

import { assert, KiB } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { valueProblem } from '../limits.ts'
import type { Argument } from '../targets/resp.ts'
import type { CollectionOutcome, CollectionPair, StreamGap } from './collections.ts'
import { type RedisConnection, ReplyError } from './connection.ts'
import { formatId, type Group, type Pending, type StreamEntry, type StreamId, StreamReader } from './stream-reads.ts'

/** Tolerance for delivery times. Servers report them as idle times, so they vary with request latency. */
const deliveredToleranceMs = 2000
const callsAtOnce = 512
const bytesAtOnce = 512 * KiB
/** A temporary group, used to create an empty stream. */
const temporaryGroup = 'orbit'

export async function syncStream(pair: CollectionPair): Promise<CollectionOutcome> {
  try {
    const outcome = await new StreamPair(pair, pair.existsInTarget).sync()
    if (outcome !== undefined) return outcome
    await pair.target.call('DEL', pair.key)
    const recreated = await new StreamPair(pair, false).sync()
    assert(recreated !== undefined, 'a new stream has no conflicts')
    return { ...recreated, hasChanged: true, isRecreated: true }
  } catch (error) {
    const isGone = error instanceof ReplyError && (error.kind === 'NOGROUP' || error.message === 'ERR no such key')
    if (isGone) return { hasChanged: true }
    throw error
  }
}

class StreamPair {
  readonly #key: Uint8Array
  readonly #existsInTarget: boolean
  readonly #entryBytesMax: number
  readonly #target: RedisConnection
  readonly #clock: Clock
  readonly #theirs: StreamReader
  readonly #own: StreamReader
  readonly #batch: Batch
  /** The greatest id that was read in the source. */
  #lastRead: StreamId = 0n
  #hasChanged = false
  #pendingLeftOut = 0
  readonly #gaps = new Set<StreamGap>()

  constructor({ source, target, key, clock, elementBytesMax }: CollectionPair, existsInTarget: boolean) {
    this.#key = key
    this.#existsInTarget = existsInTarget
    this.#entryBytesMax = elementBytesMax
    this.#target = target
    this.#clock = clock
    this.#theirs = new StreamReader(source, key, clock)
    this.#own = new StreamReader(target, key, clock)
    this.#batch = new Batch(target)
  }

  /** Updates the target's stream in place. Resolves to undefined if it must be deleted and recreated instead. */
  async sync(): Promise<CollectionOutcome | undefined> {
    const entries = await this.#entries()
    if (entries === 'conflict') return undefined
    if (entries !== undefined) return { hasChanged: this.#hasChanged, problem: entries.problem }
    const state = await this.#state()
    if (state === 'conflict') return undefined
    if (state === 'set') await this.#groups()
    return { hasChanged: this.#hasChanged, pendingLeftOut: this.#pendingLeftOut, gaps: [...this.#gaps] }
  }

  /**
   * Synchronizes the entries. Returns `conflict` if an entry differs, or is missing before the target's last id, since
   * a stream can only be appended to.
   */
  async #entries(): Promise<'conflict' | { readonly problem: string } | undefined> {
    const lastId = this.#existsInTarget ? ((await this.#own.state())?.lastId ?? 0n) : 0n
    let isTrimmed = false
    let othersAtStart = 0
    for await (const { theirs, own } of merged(
      this.#theirs.entries(),
      this.#existsInTarget ? this.#own.entries() : nothing(),
    )) {
      if (theirs === undefined) {
        if (this.#lastRead === 0n) othersAtStart++
        else if (own !== undefined) await this.#write(['XDEL', this.#key, formatId(own.id)])
        continue
      }
      this.#lastRead = theirs.id
      if (own === undefined ? theirs.id <= lastId : !isSameEntry(theirs, own)) return 'conflict'
      if (othersAtStart > 0 && !isTrimmed) {
        // Use XTRIM, as the source did: unlike XDEL, it does not advance the maximum deleted id.
        await this.#write(['XTRIM', this.#key, 'MINID', formatId(theirs.id)])
        isTrimmed = true
      }
      if (own !== undefined) continue
      const problem = this.#problemOf(theirs)
      if (problem !== undefined) return { problem }
      await this.#write(['XADD', this.#key, formatId(theirs.id), ...theirs.fields])
    }
    if (othersAtStart > 0 && !isTrimmed) await this.#write(['XTRIM', this.#key, 'MAXLEN', '0'])
    await this.#batch.flush()
    return undefined
  }

  #problemOf({ fields }: StreamEntry): string | undefined {
    return valueProblem(sizeOf(fields), this.#entryBytesMax)?.replace('the value', 'an entry')
  }

  async #write(command: readonly Argument[]): Promise<void> {
    this.#hasChanged = true
    await this.#batch.add(command)
  }

  /** Synchronizes the last id and the counters. They are read after the entries, so that they cannot be older. */
  async #state(): Promise<'set' | 'conflict' | 'source changed'> {
    let own = await this.#own.state()
    if (own === undefined) {
      await this.#target.call('XGROUP', 'CREATE', this.#key, temporaryGroup, '0', 'MKSTREAM')
      await this.#target.call('XGROUP', 'DESTROY', this.#key, temporaryGroup)
      this.#hasChanged = true
      own = await this.#own.state()
    }
    const theirs = await this.#theirs.state()
    if (theirs === undefined || own === undefined) return this.#sourceChanged()
    if (theirs.hasIdempotencyIds) this.#gaps.add('idempotency')
    const { lastId, entriesAdded = own.entriesAdded ?? 0, maxDeletedId = own.maxDeletedId ?? 0n } = theirs
    if (lastId < this.#lastRead || entriesAdded < own.length) return this.#sourceChanged()
    if (lastId === own.lastId && entriesAdded === own.entriesAdded && maxDeletedId === own.maxDeletedId) return 'set'
    // No command resets the maximum deleted id.
    if (maxDeletedId === 0n && own.maxDeletedId !== 0n) return this.#existsInTarget ? 'conflict' : this.#sourceChanged()
    const counters = ['ENTRIESADDED', String(entriesAdded), 'MAXDELETEDID', formatId(maxDeletedId)]
    await this.#target.call('XSETID', this.#key, formatId(lastId), ...counters)
    this.#hasChanged = true
    return 'set'
  }

  #sourceChanged(): 'source changed' {
    this.#hasChanged = true
    return 'source changed'
  }

  async #groups(): Promise<void> {
    const [groups, ownGroups] = await Promise.all([this.#theirs.groups(), this.#own.groups()])
    const names = new Set(groups.map(({ name }) => textOf(name)))
    const own = new Map(ownGroups.map((group) => [textOf(group.name), group]))
    for (const { name } of ownGroups)
      if (!names.has(textOf(name))) await this.#write(['XGROUP', 'DESTROY', this.#key, name])
    for (const group of groups) {
      const ownGroup = own.get(textOf(group.name))
      await this.#group(group, ownGroup)
      await this.#consumers(group, ownGroup !== undefined)
      await this.#pendings(group, ownGroup !== undefined)
    }
    await this.#batch.flush()
  }

  async #group({ name, lastId, entriesRead }: Group, own: Group | undefined): Promise<void> {
    if (own !== undefined && own.lastId === lastId && own.entriesRead === entriesRead) return
    const read = entriesRead === undefined ? [] : ['ENTRIESREAD', String(entriesRead)]
    await this.#write(['XGROUP', own === undefined ? 'CREATE' : 'SETID', this.#key, name, formatId(lastId), ...read])
  }

  async #consumers({ name }: Group, existsInTarget: boolean): Promise<void> {
    const consumers = await this.#theirs.consumers(name)
    const ownConsumers = existsInTarget ? await this.#own.consumers(name) : []
    // In the target, a consumer with an empty name holds the entries that XNACK has handed back.
    const wanted = new Set(['', ...consumers.map(textOf)])
    const own = new Set(ownConsumers.map(textOf))
    for (const consumer of ownConsumers)
      if (!wanted.has(textOf(consumer))) await this.#write(['XGROUP', 'DELCONSUMER', this.#key, name, consumer])
    for (const consumer of consumers)
      if (!own.has(textOf(consumer))) await this.#write(['XGROUP', 'CREATECONSUMER', this.#key, name, consumer])
    // Deleting a consumer drops its pending entries, so flush before those are compared.
    await this.#batch.flush()
  }

  async #pendings({ name }: Group, existsInTarget: boolean): Promise<void> {
    const pairs = merged(this.#theirs.pendings(name), existsInTarget ? this.#own.pendings(name) : nothing())
    for await (const { theirs, own } of pairs) {
      if (theirs?.isHandedBack) this.#gaps.add('handedBack')
      if (theirs === undefined) {
        if (own !== undefined) await this.#write(['XACK', this.#key, name, formatId(own.id)])
      } else if (own === undefined || !isSamePending(theirs, own)) await this.#claim(name, theirs, own !== undefined)
    }
    await this.#batch.flush()
  }

  async #claim(group: Uint8Array, pending: Pending, existsInTarget: boolean): Promise<void> {
    const { id, consumer, deliveredAt, deliveries } = pending
    // Send an idle time instead of a timestamp, because the target's clock may differ.
    const idleMs = Math.max(0, this.#clock.now() - deliveredAt)
    const how = ['IDLE', String(idleMs), 'RETRYCOUNT', String(deliveries), 'FORCE', 'JUSTID']
    if (existsInTarget) this.#hasChanged = true
    await this.#batch.add(['XCLAIM', this.#key, group, consumer, '0', formatId(id), ...how], (claimed) => {
      // XCLAIM claims nothing if the stream entry has been deleted.
      if (Array.isArray(claimed) && claimed.length > 0) this.#hasChanged = true
      else this.#pendingLeftOut++
    })
  }
}

/** Pipelined commands, with limits on the number and bytes in flight. */
class Batch {
  readonly #target: RedisConnection
  #calls: Promise<void>[] = []
  #bytes = 0

  constructor(target: RedisConnection) {
    this.#target = target
  }

  async add(command: readonly Argument[], answered: (reply: unknown) => void = () => {}): Promise<void> {
    const call = this.#target.call(...command).then(answered)
    // The call may fail long before `flush` awaits it and throws its error.
    call.catch(() => undefined)
    this.#calls.push(call)
    this.#bytes += sizeOf(command)
    if (this.#calls.length >= callsAtOnce || this.#bytes >= bytesAtOnce) await this.flush()
  }

  async flush(): Promise<void> {
    const calls = this.#calls
    this.#calls = []
    this.#bytes = 0
    await Promise.all(calls)
  }
}

interface Both<Item> {
  readonly theirs: Item | undefined
  readonly own: Item | undefined
}

/**
 * Merges the items of two servers in id order, pairing equal ids. The target is read one item ahead, so that items
 * written by the caller are never read back.
 */
async function* merged<Item extends { readonly id: StreamId }>(
  source: AsyncIterable<readonly Item[]>,
  target: AsyncIterable<readonly Item[]>,
): AsyncGenerator<Both<Item>> {
  const ownItems = oneByOne(target)
  let own = (await ownItems.next()).value
  for await (const theirs of oneByOne(source)) {
    for (; own !== undefined && own.id < theirs.id; own = (await ownItems.next()).value)
      yield { theirs: undefined, own }
    const isBoth = own !== undefined && own.id === theirs.id
    const same = isBoth ? own : undefined
    if (isBoth) own = (await ownItems.next()).value
    yield { theirs, own: same }
  }
  for (; own !== undefined; own = (await ownItems.next()).value) yield { theirs: undefined, own }
}

async function* oneByOne<Item>(pages: AsyncIterable<readonly Item[]>): AsyncGenerator<Item, undefined> {
  for await (const page of pages) yield* page
}

async function* nothing(): AsyncGenerator<never> {}

function isSameEntry({ fields }: StreamEntry, own: StreamEntry): boolean {
  return (
    fields.length === own.fields.length &&
    fields.every((field, index) => Buffer.compare(field, own.fields[index]) === 0)
  )
}

function isSamePending({ consumer, deliveredAt, deliveries }: Pending, own: Pending): boolean {
  return (
    Buffer.compare(consumer, own.consumer) === 0 &&
    deliveries === own.deliveries &&
    Math.abs(deliveredAt - own.deliveredAt) <= deliveredToleranceMs
  )
}

function sizeOf(items: readonly Argument[]): number {
  return items.reduce((sum, item) => sum + item.length, 0)
}

function textOf(name: Uint8Array): string {
  return Buffer.from(name).toString('latin1')
}

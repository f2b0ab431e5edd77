/**
 * Reads watch events from the store's committed log, in pages. The caller keeps track of its position, so a watch can
 * continue under any leader.
 */

import { hasCode, MiB } from '@orbitkv/base'
import { readTogether } from '@orbitkv/engine'
import { LongPolls, loadAndRun, type Shard } from '@orbitkv/shard'
import { anyContains, type Interval } from '../key-range.ts'
import type { Event } from '../wire/kv.ts'
import { absentKeyValue, kvKeyspace, readKey, readKeyText, readKeyValue } from './records.ts'
import type { State } from './state.ts'

export interface EventQuery {
  readonly from: number
  /** The keys to watch. If absent, all keys. */
  readonly interval?: Interval
  /** A finer filter: sorted, disjoint intervals within `interval`. A leader running an older version ignores it. */
  readonly intervals?: readonly Interval[]
  readonly withPrevious: boolean
}

export interface EventPage {
  /** The events, in order. A revision is never split across pages. */
  readonly events: readonly Event[]
  /** The first revision that the page does not cover. */
  readonly next: number
  /** The newest committed revision when the page was read. */
  readonly committed: number
  /** Set if the requested revision has been compacted. */
  readonly compactRevision?: number
}

const pollMs = 1000
/** A page ends after the revision that exceeds one of these limits. */
const pageBytesMax = MiB
const pageCostMax = 8000
/** The cost of an event, in units where skipping a record costs 1. */
const eventCost = 4
const previousCost = 16

export class EventLog {
  readonly #shard: Shard
  readonly #state: State
  /** Each node's listener has a few polls at most, whatever the number of its watchers. */
  readonly #polls: LongPolls<'write'>

  constructor(shard: Shard, state: State) {
    this.#shard = shard
    this.#state = state
    this.#polls = new LongPolls(shard.clock, { waitMs: pollMs })
  }

  /** Returns the next page of events. Waits up to a second if revision `query.from` does not exist yet. */
  async poll(query: EventQuery): Promise<EventPage> {
    if (this.#state.revision < query.from) await this.#polls.wait('write')
    if (this.#committed < query.from) await this.#shard.commit()
    return loadAndRun(this.#shard, () => readTogether(() => this.#page(query)))
  }

  #page(query: EventQuery): EventPage {
    const committed = this.#committed
    if (committed < query.from) return { events: [], next: query.from, committed }
    const endOfGap = this.#state.endOfGap(query.from - 1)
    if (endOfGap !== undefined) return { events: [], next: query.from, committed, compactRevision: endOfGap }
    try {
      return { ...this.#read(query), committed }
    } catch (error) {
      if (!hasCode(error, 'engine.compacted')) throw error
      const compactRevision = Math.max(this.#state.metadata.compactRevision, query.from + 1)
      return { events: [], next: query.from, committed, compactRevision }
    }
  }

  wake(): void {
    this.#polls.wake('write')
  }

  get #committed(): number {
    return this.#state.fromStore(this.#shard.store.publishedRevision)
  }

  #read({
    from,
    interval,
    intervals = interval && [interval],
    withPrevious,
  }: EventQuery): Pick<EventPage, 'events' | 'next'> {
    const state = this.#state
    const events: Event[] = []
    let bytes = 0
    let cost = 0
    for (const batch of state.owner.changes(state.toStore(from - 1))) {
      const revision = state.fromStore(batch.revision)
      for (const record of batch.records) {
        cost++
        if (record.keyspace !== kvKeyspace) continue
        if (intervals !== undefined && !anyContains(intervals, readKeyText(record))) continue
        const type = record.kind === 'put' ? 'PUT' : 'DELETE'
        const kv = type === 'PUT' ? readKeyValue(record, true) : absentKeyValue(readKey(record), revision)
        const prev_kv =
          withPrevious && kv.create_revision !== revision ? state.get(kv.key, true, revision - 1) : undefined
        events.push({ type, kv, prev_kv })
        cost += prev_kv === undefined ? eventCost : eventCost + previousCost
        bytes += kv.key.length + kv.value.length + (prev_kv?.value.length ?? 0)
      }
      if (bytes >= pageBytesMax || cost >= pageCostMax) return { events, next: revision + 1 }
    }
    return { events, next: this.#committed + 1 }
  }
}

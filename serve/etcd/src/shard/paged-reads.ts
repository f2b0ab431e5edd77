/**
 * Large reads that are split over several calls. The listener sends the position to continue from with each call, so
 * any leader can continue the read. The current leader also protects the read's revision from compaction until it ends.
 */

import { TimeSlice } from '@orbitkv/runtime'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import { failures } from '../wire/failures.ts'
import { type RangeRequest, RangeResponse } from '../wire/kv.ts'
import type { Compaction } from './compaction.ts'
import { type RangePart, type RangeRest, ReadBudget, readRange, scanRange } from './range.ts'
import type { State } from './state.ts'

/** `mayPage` is set by a listener that accepts a partial result, and can continue from that result's `rest`. */
export interface MayPage {
  readonly mayPage?: boolean
}

export interface PageRequest extends RangeRest {
  /** The client's connection. Connections share the leader's time equally. */
  readonly connection: number
}

export interface EncodedPart extends Omit<RangePart, 'kvs'> {
  /**
   * An encoded RangeResponse with only `kvs` set. It is cheaper to keep and to send between nodes than decoded keys.
   */
  readonly page: Uint8Array
}

export class PagedReads {
  readonly #shard: Shard
  readonly #state: State
  readonly #compaction: Compaction | undefined

  /** A follower passes no `compaction`. Its reads then do not pin their revision, and their `rest` has no `hold`. */
  constructor(shard: Shard, state: State, compaction?: Compaction) {
    this.#shard = shard
    this.#state = state
    this.#compaction = compaction
  }

  first(request: RangeRequest, budget: ReadBudget): RangePart {
    const part = readRange(this.#state, request, budget, new TimeSlice(this.#shard.clock))
    if (part.rest === undefined) return part
    const revision = request.revision > 0 ? request.revision : this.#state.revision
    const scan = { ...part.rest.scan, revision }
    return { ...part, rest: { ...part.rest, scan, hold: this.#compaction?.hold(revision) } }
  }

  async next(request: PageRequest): Promise<EncodedPart> {
    await new TimeSlice(this.#shard.clock, request.connection).next()
    return loadAndRun(this.#shard, () => this.#readPage(request))
  }

  #readPage({ scan, hold }: PageRequest): EncodedPart {
    // This replica may be behind the one that served the first part.
    if (scan.revision > this.#state.revision) throw failures.noLeader()
    const { kvs, more, count, rest } = scanRange(this.#state, scan, new ReadBudget(), new TimeSlice(this.#shard.clock))
    this.#compaction?.release(hold)
    const part = { page: RangeResponse.encode({ kvs }), more, count }
    return rest === undefined ? part : { ...part, rest: { ...rest, hold: this.#compaction?.hold(scan.revision) } }
  }
}

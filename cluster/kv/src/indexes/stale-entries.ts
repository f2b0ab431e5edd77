/**
 * Deletes the index entries that expiry, the end of a lease or a split has left behind.
 *
 * A pass reads the whole index. It starts once the stale entries that were made or skipped amount to a quarter of what
 * the last pass kept, so its cost for each of them is constant.
 */

import { attempts } from '@orbitkv/engine'
import { UpkeepJob } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import type { StoreIndex } from '@orbitkv/store'
import { append } from '../writes.ts'
import { entriesPerStep, indexesOf, loadEntries, recordOf } from './entries.ts'

const staleEntriesMin = 64
const ticksPerSearch = 10

export class StaleEntries {
  readonly #shard: Shard
  readonly #kept = new WeakMap<StoreIndex, number>()
  #ticks = 0
  #isRunning = false

  constructor(shard: Shard) {
    this.#shard = shard
  }

  tick(): void {
    if (this.#shard.role !== 'leader' || this.#isRunning || ++this.#ticks % ticksPerSearch !== 0) return
    const { owner } = this.#shard.store
    const isDue = (index: StoreIndex): boolean =>
      index.staleEntries >= Math.max(staleEntriesMin, (this.#kept.get(index) ?? 0) / 4)
    const due = owner.keyspaces
      .all()
      .flatMap((keyspace) => indexesOf(owner, keyspace))
      .find(isDue)
    if (due !== undefined) void this.#run(due)
  }

  /** The steps of one pass, in the form of `Service.sweep`. */
  *sweep(index: StoreIndex): Generator<Promise<void> | undefined> {
    const { owner } = this.#shard.store
    let kept = 0
    const step = (after: Uint8Array | undefined): Uint8Array | undefined => {
      const entries = loadEntries(owner, index, { ...(after && { gt: after }), limit: entriesPerStep })
      const stale = entries.filter((entry) => recordOf(this.#shard, index, entry) === undefined)
      append(
        owner,
        stale.map(({ entry }) => index.deleteEntry(entry)),
      )
      kept += entries.length - stale.length
      return entries[entriesPerStep - 1]?.entry
    }
    index.staleEntries = 0
    let after: Uint8Array | undefined
    do {
      after = yield* attempts(() => step(after))
      yield
    } while (after !== undefined)
    this.#kept.set(index, kept)
  }

  async #run(index: StoreIndex): Promise<void> {
    const shard = this.#shard
    const upkeep = new UpkeepJob(shard.clock)
    this.#isRunning = true
    try {
      for (const loaded of this.sweep(index)) {
        await (loaded ?? shard.commit().then(() => upkeep.rest()))
        shard.signal.throwIfAborted()
        shard.store.owner.beginTurn()
      }
    } catch (error) {
      shard.reportError(error)
    } finally {
      this.#isRunning = false
    }
  }
}

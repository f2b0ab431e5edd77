/**
 * Deletes the index entries that expiry, the end of a lease or a split has left behind where an index's function is unknown.
 *
 * A pass reads the whole index. It starts once the stale entries that were made or skipped amount to a quarter of what
 * the last pass kept, so its cost for each of them is constant. Those counts end with the process, so the next writer
 * judges each index by a sample.
 */

import { OrbitError, second } from '@orbitkv/base'
import { attempts, gather, latest, type RecordView, retryCold } from '@orbitkv/engine'
import { type Timer, UpkeepJob } from '@orbitkv/runtime'
import type { KeyspaceHost } from './keyspaces.ts'
import { type StoredEntry, type StoreIndex, storedEntryOf } from './store-index.ts'

const staleEntriesMin = 64
const sampledEntries = 32
const entriesPerStep = 256
const delayMs = second

export class StaleEntries {
  readonly #host: KeyspaceHost
  /** The indexes that this store may write: none once it is closed or follows another. */
  readonly #indexes: () => readonly StoreIndex[]
  /** For each index that has been sampled, the entries that its last pass kept. */
  #kept = new WeakMap<StoreIndex, number>()
  #timer: Timer | undefined
  #isRunning = false

  constructor(host: KeyspaceHost, indexes: () => readonly StoreIndex[]) {
    this.#host = host
    this.#indexes = indexes
  }

  /** Forgets what is known of the indexes, because the store's writer may have changed. */
  reset(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#kept = new WeakMap()
    if (this.#indexes().length > 0) this.schedule()
  }

  readonly schedule = (): void => {
    this.#timer ??= this.#host.clock.after(delayMs, () => {
      this.#timer = undefined
      if (this.#isRunning) this.schedule()
      else void this.#run()
    })
  };

  /** The steps of one pass. It yields a promise for a load, and undefined after a write. */
  *sweep(index: StoreIndex): Generator<Promise<void> | undefined> {
    let kept = 0
    const step = (after: Uint8Array | undefined): Uint8Array | undefined => {
      const range = { ...(after && { gt: after }), limit: entriesPerStep, at: latest }
      const entries = Array.from(this.#host.engine.range(index.record.id, range), storedEntryOf)
      const stale = this.#staleAmong(index, entries)
      if (stale.length > 0) this.#host.appendHousekeeping(stale.map(({ entry }) => index.deleteEntry(entry)))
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

  async #run(): Promise<void> {
    const upkeep = new UpkeepJob(this.#host.clock, { keepsAlive: false })
    this.#isRunning = true
    for (const index of this.#indexes()) {
      const isWanted = (): boolean => this.#indexes().includes(index)
      try {
        if (!(await retryCold(() => isWanted() && this.#isDue(index))) || !isWanted()) continue
        for (const loaded of this.sweep(index)) {
          await (loaded ?? this.#host.settle({ durability: 'interval' }).then(() => upkeep.rest()))
          if (!isWanted()) break
        }
      } catch (error) {
        // The program's own calls report a damaged or full store, and reads that skip the entries start another pass.
        if (!(error instanceof OrbitError)) throw error
      }
    }
    this.#isRunning = false
  }

  #isDue(index: StoreIndex): boolean {
    if (index.staleEntries >= Math.max(staleEntriesMin, (this.#kept.get(index) ?? 0) / 4)) return true
    if (this.#kept.has(index)) return false
    const sample: StoredEntry[] = []
    gather(sampledEntries, (at) => {
      const found = this.#host.engine.sample(index.record.id, at / sampledEntries)
      if (found !== undefined) sample.push(storedEntryOf(found))
    })
    const { length } = this.#staleAmong(index, sample)
    this.#kept.set(index, 0)
    return length >= sampledEntries / 8
  }

  #staleAmong(index: StoreIndex, entries: readonly StoredEntry[]): StoredEntry[] {
    const { engine } = this.#host
    const recordOf = ({ key }: StoredEntry): RecordView | undefined =>
      engine.get(index.record.of, key, 0, key.length, latest)
    if (engine.mayMiss) gather(entries.length, (at) => recordOf(entries[at]))
    return entries.filter((entry) => {
      const record = recordOf(entry)
      return record === undefined || !index.belongsTo(entry, record)
    })
  }
}

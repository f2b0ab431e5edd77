/**
 * The size of a shard's live data.
 *
 * The log engine knows how much garbage it holds. A table backend's file sizes are only an upper bound: a sweep does
 * not shrink them, so relying on them would split a shard repeatedly. A sample of records can also be far off, because
 * similar keys sort together. A table is therefore sampled only for reports, and counted record by record before an
 * automatic split.
 */

import { MiB } from '@orbitkv/base'
import { copyKey } from '@orbitkv/engine'
import { attempts } from '@orbitkv/shard'
import { dataBytesOf, namedKeyspaceMin, type ShardOwner, type Store, type StoreStats } from '@orbitkv/store'

const recordOverheadBytes = 32
const sampleLimits = { records: 128, bytes: 1 * MiB }
const stepLimits = { records: 1024, bytes: 2 * MiB }
/** Checks are at least this many idle steps apart, plus `restPerStep` for each step that the last count took. */
const restStepsMin = 20
const restPerStep = 4

/** Estimates the size without scanning the store. */
export function estimateBytes(store: Store): number {
  const { owner } = store
  const stats = store.stats()
  if (!hasTable(stats)) return liveLogBytes(stats)
  let total = 0
  for (const keyspace of usedKeyspaces(owner)) {
    const { records, bytes } = readPage(owner, keyspace, undefined, sampleLimits)
    total += (owner.count(keyspace) * bytes) / Math.max(1, records)
  }
  return Math.min(Math.round(total), dataBytesOf(stats))
}

/** Finds out in short steps whether a shard is larger than a threshold. */
export class SizeCheck {
  /** The result of the last check. On a table backend, it exceeds the threshold only if the live data does. */
  bytes = 0
  readonly #store: Store
  readonly #thresholdBytes: number
  #steps: Iterator<Promise<void> | undefined> = this.#run(0)
  #isLoading = false

  constructor(store: Store, thresholdBytes: number) {
    this.#store = store
    this.#thresholdBytes = thresholdBytes
  }

  /** A step that misses resumes by itself once its data has loaded. Until then, further calls do nothing. */
  async step(): Promise<void> {
    if (this.#isLoading) return
    let step = this.#steps.next()
    for (; step.value !== undefined; step = this.#steps.next()) {
      this.#isLoading = true
      await step.value
      this.#isLoading = false
    }
    // A failed read ends the generator.
    if (step.done) this.#steps = this.#run(restStepsMin)
  }

  *#run(rest: number): Generator<Promise<void> | undefined> {
    const store = this.#store
    let countedRevision: number | undefined
    for (;;) {
      for (; rest > 0; rest--) yield
      rest = restStepsMin
      const stats = store.stats()
      if (!hasTable(stats)) this.bytes = liveLogBytes(stats)
      else if (dataBytesOf(stats) <= this.#thresholdBytes) this.bytes = 0
      else if (stats.revision !== countedRevision) {
        countedRevision = stats.revision
        rest += restPerStep * (yield* this.#count())
      }
    }
  }

  /** Adds up records until they end or pass the threshold. Returns the number of steps. */
  *#count(): Generator<Promise<void> | undefined, number> {
    const { owner } = this.#store
    let [total, steps] = [0, 0]
    for (const keyspace of yield* attempts(() => usedKeyspaces(owner))) {
      for (let after: Uint8Array | undefined; total <= this.#thresholdBytes; ) {
        const page = yield* attempts(() => readPage(owner, keyspace, after, stepLimits))
        total += page.bytes
        steps++
        yield
        after = page.last
        if (after === undefined) break
      }
    }
    this.bytes = total
    return steps
  }
}

function hasTable({ details }: StoreStats): boolean {
  return details.tableBytes !== undefined
}

function liveLogBytes({ logBytes, keysLive, keysIndexed, versionsRetained, details }: StoreStats): number {
  const usedBytes = Math.max(0, logBytes - Number(details.reclaimableBytes ?? 0))
  return Math.round((usedBytes * keysLive) / Math.max(1, keysIndexed + versionsRetained))
}

/** Leaves out the named keyspaces with indexes. No sweep shrinks them, so they would split a shard repeatedly. */
function usedKeyspaces(owner: ShardOwner): number[] {
  const named = owner.keyspaces.all().flatMap(({ id, indexes }) => (indexes.length === 0 ? [id] : []))
  return [...Array(namedKeyspaceMin).keys(), ...named].filter((id) => owner.count(id, { limit: 1 }) > 0)
}

/** `last` is undefined at the end of the keyspace. */
function readPage(
  owner: ShardOwner,
  keyspace: number,
  after: Uint8Array | undefined,
  limits: typeof stepLimits,
): { records: number; bytes: number; last?: Uint8Array } {
  let [records, bytes] = [0, 0]
  for (const record of owner.range(keyspace, after === undefined ? {} : { gt: after })) {
    bytes += recordOverheadBytes + record.keyBytes + record.valueBytes
    if (++records < limits.records && bytes < limits.bytes) continue
    return { records, bytes, last: copyKey(record) }
  }
  return { records, bytes }
}

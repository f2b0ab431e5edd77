/**
 * Collects the changes of one revision. Reads through the set see them, and `commit` writes them to the store
 * atomically.
 */

import { type Change, deleteChange } from '@orbitkv/engine'
import { contains, intervalOf, type KeyRange, keyBytes, keyText } from '../key-range.ts'
import { failures } from '../wire/failures.ts'
import type { DeleteRangeRequest, KeyValue, PutRequest } from '../wire/kv.ts'
import type { BodyOf } from '../wire/methods.ts'
import { ReadBudget } from './range.ts'
import { attachChange, detachChange, keyValueChange, kvKeyspace } from './records.ts'
import type { KeyReader, ScanOptions, State } from './state.ts'

export class WriteSet implements KeyReader {
  readonly budget = new ReadBudget()
  readonly #state: State
  readonly #changes: Change[] = []
  /** The pending value of each changed key. Undefined marks a deleted key. */
  readonly #pending = new Map<string, KeyValue | undefined>()

  constructor(state: State) {
    this.#state = state
  }

  /** The revision that the store would be at after `commit`. */
  get revision(): number {
    return this.#state.revision + (this.#changes.length > 0 ? 1 : 0)
  }

  put({ key, value, lease, prev_kv, ignore_value, ignore_lease }: PutRequest): BodyOf<'put'> {
    const text = keyText(key)
    const previous = this.#pending.has(text) ? this.#pending.get(text) : this.#state.get(key, prev_kv || ignore_value)
    if (previous === undefined && (ignore_value || ignore_lease)) throw failures.keyNotFound()
    if (previous !== undefined) this.budget.charge(previous)
    const revision = this.#state.revision + 1
    const previousLease = previous?.lease ?? 0n
    const kv: KeyValue = {
      key,
      create_revision: previous?.create_revision ?? revision,
      mod_revision: revision,
      version: (previous?.version ?? 0) + 1,
      value: ignore_value ? previous!.value : value,
      lease: ignore_lease ? previousLease : lease,
    }
    this.#pending.set(text, kv)
    this.#changes.push(keyValueChange(kv))
    if (kv.lease !== previousLease) {
      if (previousLease !== 0n) this.#changes.push(detachChange(previousLease, key))
      if (kv.lease !== 0n) this.#changes.push(attachChange(kv.lease, key))
    }
    return { prev_kv: prev_kv ? previous : undefined }
  }

  deleteRange(request: DeleteRangeRequest): BodyOf<'deleteRange'> {
    const kvs = Array.from(this.scan(request, { withValues: request.prev_kv }), (kv) => this.budget.charge(kv))
    for (const { key, lease } of kvs) {
      this.#pending.set(keyText(key), undefined)
      this.#changes.push(deleteChange(kvKeyspace, key))
      if (lease !== 0n) this.#changes.push(detachChange(lease, key))
    }
    return { deleted: kvs.length, prev_kvs: request.prev_kv ? kvs : [] }
  }

  commit(): void {
    if (this.#changes.length > 0) this.#state.write(this.#changes)
  }

  *scan(range: KeyRange, options: ScanOptions): Generator<KeyValue> {
    const direction = options.reverse ? -1 : 1
    const compare = (a: KeyValue, b: KeyValue): number => direction * Buffer.compare(a.key, b.key)
    const puts = this.#pendingIn(range).flatMap(([, kv]) => kv ?? [])
    puts.sort(compare)
    let next = 0
    for (const stored of this.#state.scan(range, options)) {
      while (next < puts.length && compare(puts[next]!, stored) <= 0) yield puts[next++]!
      if (!this.#pending.has(keyText(stored.key))) yield stored
    }
    yield* puts.slice(next)
  }

  count(range: KeyRange): { count: number } {
    let { count } = this.#state.count(range, 0)
    for (const [text, kv] of this.#pendingIn(range)) {
      if (kv !== undefined) count++
      if (this.#state.get(keyBytes(text), false) !== undefined) count--
    }
    return { count }
  }

  #pendingIn(range: KeyRange): [string, KeyValue | undefined][] {
    const interval = intervalOf(range)
    return [...this.#pending].filter(([text]) => contains(interval, text))
  }
}

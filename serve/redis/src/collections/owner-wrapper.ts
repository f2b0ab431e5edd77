/** An `Owner` that passes every call to another. A subclass overrides what it changes. */

import type { Random } from '@orbitkv/base'
import type { Change, Keyspace, Range, RecordView } from '@orbitkv/engine'
import type { Durability, Owner } from '@orbitkv/store'

export class OwnerWrapper implements Owner {
  base: Owner

  constructor(base: Owner) {
    this.base = base
  }

  beginTurn(): void {
    this.base.beginTurn()
  }

  now(): number {
    return this.base.now()
  }

  get leadMs(): number {
    return this.base.leadMs ?? 0
  }

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    return this.base.get(keyspace, key, start, end)
  }

  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void {
    this.base.prefetch(keyspace, bytes, spans, count)
  }

  range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    return this.base.range(keyspace, range)
  }

  count(keyspace: Keyspace, range?: Range): number {
    return this.base.count(keyspace, range)
  }

  random(keyspace: Keyspace, source?: Pick<Random, 'uint32'>): RecordView | undefined {
    return this.base.random(keyspace, source)
  }

  write(changes: readonly Change[], mayJoin?: boolean): void {
    this.base.write(changes, mayJoin)
  }

  get revision(): number {
    return this.base.revision
  }

  endBatch(): void {
    this.base.endBatch()
  }

  get settled(): boolean {
    return this.base.settled
  }

  settle(done: (error?: Error) => void, durability?: Durability): void {
    this.base.settle(done, durability)
  }
}

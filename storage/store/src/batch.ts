/** The write batch behind `Store.batch()`: collects copies of changes in order and commits them atomically. */

import { type Change, deleteChange, type Engine, Loads, putChange } from '@orbitkv/engine'
import { storeErrors } from './errors.ts'
import { defaultKeyspace } from './keyspaces.ts'
import { checkKnownOptions, checkOptionNames, optionNames } from './options.ts'
import { toCopiedBytes } from './reader.ts'
import type { BatchBuilder, Bytes, ExpiryOptions, WriteOptions } from './types.ts'
import { leaseOf, writeOptionNames } from './write-options.ts'
import type { WritePath } from './write-path.ts'

/** The part of the write path that a batch uses. */
export type BatchTarget = Pick<WritePath, 'engine' | 'gate' | 'expiry' | 'durabilityOf' | 'inTurn' | 'commit'>

export class StoreBatch implements BatchBuilder {
  readonly #target: BatchTarget
  readonly #changes: Change[] = []
  readonly #inTurn = new Map<number, () => Change>()
  /**
   * The store's count of leader/follower changes when this batch was created. The batch is refused if the role has
   * changed since, because that can reassign the keyspace ids in its changes.
   */
  readonly #tenure: number
  #committed = false

  constructor(target: BatchTarget) {
    this.#target = target
    this.#tenure = target.gate.tenure
  }

  get size(): number {
    return this.#changes.length
  }

  get changes(): readonly Change[] {
    return this.#changes
  }

  put(key: Bytes, value: Bytes, options: ExpiryOptions = {}): this {
    this.#assertOpen()
    checkKnownOptions(options, optionNames.expiry, 'a put in a batch')
    const expiresAt = this.#target.expiry(options.ttl)
    const lease = leaseOf(options)
    this.#changes.push(
      putChange(defaultKeyspace, toCopiedBytes(key, 'a key'), toCopiedBytes(value, 'a value'), { expiresAt, lease }),
    )
    return this
  }

  delete(key: Bytes, ignored?: never): this {
    checkOptionNames(ignored, [], 'a delete in a batch')
    this.#assertOpen()
    this.#changes.push(deleteChange(defaultKeyspace, toCopiedBytes(key, 'a key')))
    return this
  }

  belongsTo(engine: Engine): boolean {
    return this.#target.engine === engine
  }

  /** Adds an already encoded change. If it depends on the stored record, `inTurn` computes it again when the batch has its turn. */
  add(change: Change, inTurn?: () => Change): void {
    this.#assertOpen()
    if (inTurn) this.#inTurn.set(this.#changes.length, inTurn)
    this.#changes.push(change)
  }

  async commit(options: WriteOptions = {}): Promise<number> {
    this.#assertOpen()
    checkKnownOptions(options, writeOptionNames.commit, 'commit')
    this.#target.gate.assertLeader(this.#tenure)
    const durability = this.#target.durabilityOf(options)
    const isInAttempt = Loads.mayMiss
    this.#committed = true
    return this.#target.inTurn(this.#changes, durability, (changes) => {
      try {
        const final = this.#inTurn.size === 0 ? changes : changes.map((one, at) => this.#inTurn.get(at)?.() ?? one)
        return this.#target.commit(final, { durability })
      } catch (error) {
        // Nothing has changed, so the batch can be retried, for example once disk space is free.
        const isWaiting = Loads.hasMissed && !isInAttempt
        if (!isWaiting) this.#committed = false
        throw error
      }
    })
  }

  #assertOpen(): void {
    if (this.#committed) throw storeErrors.committed()
  }
}

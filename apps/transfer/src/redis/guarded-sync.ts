/** Synchronizes a key like key-sync.ts, but changes it only if the target has it as the import left it (ledger.ts). */

import type { Argument, Reply } from '../targets/resp.ts'
import { RedisConnection } from './connection.ts'
import type { KeyMetadata, KeySync, Outcome } from './key-sync.ts'
import { absentState, anyState, type Ledger, readState } from './ledger.ts'

const reads =
  /^(GET|TYPE|PEXPIRETIME|LRANGE|XRANGE|XINFO|XPENDING|HMGET|HEXISTS|[HL]LEN|[SZ]CARD|[HSZ]SCAN|SM?ISMEMBER|ZM?SCORE)$/

class WriteNeeded extends Error {}

class ReadOnlyConnection extends RedisConnection {
  override call(...args: readonly Argument[]): Promise<Reply> {
    return reads.test(String(args[0])) ? super.call(...args) : Promise.reject(new WriteNeeded())
  }
}

export class GuardedSync {
  readonly #target: RedisConnection
  readonly #ledger: Ledger
  readonly #writer: KeySync
  readonly #comparer: KeySync

  constructor(target: RedisConnection, ledger: Ledger, syncTo: (target: RedisConnection) => KeySync) {
    this.#target = target
    this.#ledger = ledger
    this.#writer = syncTo(target)
    this.#comparer = syncTo(new ReadOnlyConnection(target.client))
  }

  async sync(key: Uint8Array, metadata?: KeyMetadata): Promise<Outcome> {
    const before = metadata?.ownType === 'none' ? absentState : await readState(this.#target, key)
    if (!this.#ledger.owns(key, before)) return this.#compare(key, before)
    this.#ledger.intend(key, anyState)
    await this.#ledger.save()
    let outcome: Outcome | undefined
    try {
      outcome = await this.#writer.sync(key, metadata)
      return outcome
    } finally {
      // A failure may leave half a collection, which is still the import's own.
      this.#ledger.set(key, outcome?.is === 'equal' ? before : await readState(this.#target, key))
    }
  }

  /** The import takes over a key that equals the source's, such as one that a killed run has written. */
  async #compare(key: Uint8Array, state: number): Promise<Outcome> {
    try {
      const outcome = await this.#comparer.sync(key)
      this.#ledger.set(key, state)
      return outcome
    } catch (error) {
      if (!(error instanceof WriteNeeded)) throw error
      return { is: 'foreign' }
    }
  }
}

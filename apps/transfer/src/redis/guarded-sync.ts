/** Synchronizes a key like key-sync.ts, but changes it only if the target has it as the import left it (ledger.ts). */

import type { Clock } from '@orbitkv/runtime'
import type { Argument, Reply } from '../targets/resp.ts'
import { RedisConnection } from './connection.ts'
import { absentKey, absentState, readKey, type TargetKey } from './key-state.ts'
import type { KeyMetadata, KeySync, Outcome } from './key-sync.ts'
import { anyState, type Ledger } from './ledger.ts'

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
  readonly #clock: Clock
  readonly #writer: KeySync
  readonly #comparer: KeySync

  constructor(target: RedisConnection, ledger: Ledger, clock: Clock, syncTo: (target: RedisConnection) => KeySync) {
    this.#target = target
    this.#ledger = ledger
    this.#clock = clock
    this.#writer = syncTo(target)
    this.#comparer = syncTo(new ReadOnlyConnection(target.client))
  }

  async sync(key: Uint8Array, metadata?: KeyMetadata): Promise<Outcome> {
    const isAbsent = metadata?.ownType === 'none'
    const unchanged = isAbsent ? undefined : await this.#compare(key, metadata)
    if (unchanged !== undefined) return unchanged
    const before = isAbsent ? absentKey : await this.#read(key)
    if (!this.#owns(key, before))
      return (isAbsent && (await this.#compare(key))) || { is: before.state === absentState ? 'removed' : 'foreign' }
    this.#ledger.intend(key, anyState)
    await this.#ledger.save()
    try {
      return await this.#writer.sync(key, isAbsent ? metadata : undefined)
    } finally {
      // A failure may leave half a collection, which is still the import's own.
      const { state, expiresAt } = await this.#read(key)
      this.#ledger.set(key, state, expiresAt)
    }
  }

  #read(key: Uint8Array): Promise<TargetKey> {
    return readKey(this.#target, key, this.#clock)
  }

  #owns(key: Uint8Array, { state, bareState }: TargetKey): boolean {
    return this.#ledger.owns(key, state, this.#clock.now()) || this.#ledger.stateOf(key) === bareState
  }

  /**
   * Resolves to undefined if the key needs a write. The import takes over a key that equals the source's, such as one
   * that a killed run has written.
   */
  async #compare(key: Uint8Array, metadata?: KeyMetadata): Promise<Outcome | undefined> {
    const { state, expiresAt } = await this.#read(key)
    try {
      // The metadata is older than the state, so it must not hide an expiry that another client has just set.
      const outcome = await this.#comparer.sync(key, metadata?.ownExpiresAt === expiresAt ? metadata : undefined)
      this.#ledger.set(key, state, expiresAt)
      return outcome
    } catch (error) {
      if (!(error instanceof WriteNeeded)) throw error
      return undefined
    }
  }
}

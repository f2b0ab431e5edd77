/**
 * Synchronizes one key from source to target. The copy, follow and compare phases all use this operation.
 *
 * Elements are compared in chunks and only differences are written, so equal keys are cheap and large collections need
 * little memory. The operation is not atomic: a key that is written concurrently may be copied in a state that it never
 * had. The caller must synchronize such a key again, on a notification or in the final comparison.
 */

import { assert, MiB } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { keyProblem, valueProblem } from '../limits.ts'
import { collectionTypes, type StreamGap } from './collections.ts'
import { type RedisConnection, ReplyError } from './connection.ts'
import type { RedisSource } from './source.ts'

/**
 * The result for one key. An equal key was not written, and a refused key is absent from the target. A foreign one
 * differs, but another client has written it. A removed one was copied, and the target has since deleted or evicted it.
 */
export type Outcome =
  | {
      readonly is: 'equal' | 'stored' | 'changed'
      readonly pendingLeftOut?: number | undefined
      readonly gaps?: readonly StreamGap[] | undefined
    }
  | { readonly is: 'deleted' | 'expired' | 'absent' | 'foreign' | 'removed' }
  | { readonly is: 'refused'; readonly problem: string }

/** Tolerance for expiry times derived from a TTL. It covers a round trip and the source's rounding. */
const ttlToleranceMs = 2000
/** A key whose type changes this many times during a sync is left for the next pass. */
const triesMax = 5
/** The largest argument that an OrbitKV server accepts. */
const argumentBytesMax = 64 * MiB
/** Values of at least this size are held in memory one at a time. */
const largeBytes = 1 * MiB
/** The expiry that Redis reports for a key that does not exist. */
const absent = -2

/**
 * A key's type and expiry in the source and the target (`own`). Expiry is Unix time in milliseconds, or negative for
 * none.
 */
export interface KeyMetadata {
  readonly type: string
  readonly expiresAt: number
  readonly ownType: string
  readonly ownExpiresAt: number
}

/** The state of a key being synchronized. */
interface KeyState {
  readonly key: Uint8Array
  /** The expiry in the source; negative for none. */
  readonly expiresAt: number
  readonly existsInTarget: boolean
  ownExpiresAt: number
  hasChanged: boolean
  pendingLeftOut?: number | undefined
  gaps?: readonly StreamGap[] | undefined
}

export class KeySync {
  readonly #source: RedisSource
  readonly #target: RedisConnection
  readonly #clock: Clock
  readonly #valueBytesMax: number
  #holdsLarge = false
  readonly #waitingLarge: (() => void)[] = []

  constructor(source: RedisSource, target: RedisConnection, clock: Clock, valueBytesMax: number | undefined) {
    this.#source = source
    this.#target = target
    this.#clock = clock
    this.#valueBytesMax = valueBytesMax ?? argumentBytesMax
  }

  /**
   * Makes one key in the target equal to the source. Pass `metadata` if it was just fetched, to save a round trip.
   * Throws `ReplyError` for an error reply that is not specific to this key, and throws if a connection is lost.
   */
  async sync(key: Uint8Array, metadata?: KeyMetadata): Promise<Outcome> {
    const problem = keyProblem(key)
    if (problem !== undefined) return { is: 'refused', problem }
    for (let tries = 1; ; tries++) {
      try {
        const outcome = await this.#sync(key, (tries === 1 && metadata) || (await this.#metadataOf(key)))
        // An earlier try may have written the key.
        return tries > 1 && outcome.is === 'equal' ? { is: 'changed' } : outcome
      } catch (error) {
        if (!(error instanceof ReplyError)) throw error
        // The key's type has just changed on one side.
        if (error.kind === 'WRONGTYPE') {
          if (tries < triesMax) continue
          // The concurrent writes will trigger another sync. Until then the key must not count as equal.
          return { is: 'changed' }
        }
        // The target reports problems with a value, such as an oversized element, as ERR. Other errors (a full disk,
        // missing permissions) and all errors of the source would recur for the next key.
        if (error.connection !== this.#target || error.kind !== 'ERR') throw error
        return this.#refuse(key, error.message)
      }
    }
  }

  async #metadataOf(key: Uint8Array): Promise<KeyMetadata> {
    const [type, expiresAt, ownType, ownExpiresAt] = await Promise.all([
      this.#source.connection.text('TYPE', key),
      this.#expiryInSource(key),
      this.#target.text('TYPE', key),
      this.#target.number('PEXPIRETIME', key),
    ])
    return { type, expiresAt, ownType, ownExpiresAt }
  }

  async #sync(key: Uint8Array, { type, expiresAt, ownType, ownExpiresAt }: KeyMetadata): Promise<Outcome> {
    const isOwn = ownType !== 'none'
    const isExpired = expiresAt > 0 && expiresAt <= this.#clock.now()
    if (type === 'none' || expiresAt === absent || isExpired) {
      if (isOwn) await this.#target.call('DEL', key)
      if (isExpired || this.#isDue(ownExpiresAt) || (isOwn && ownExpiresAt === absent)) return { is: 'expired' }
      return { is: isOwn ? 'deleted' : 'absent' }
    }
    const isCollection = Object.hasOwn(collectionTypes, type)
    if (!isCollection && type !== 'string') return this.#refuse(key, `its type is ${type}, which cannot be imported`)
    const existsInTarget = ownType === type
    if (!existsInTarget && isOwn) await this.#target.call('DEL', key)
    const state: KeyState = {
      key,
      expiresAt,
      existsInTarget,
      ownExpiresAt: existsInTarget ? ownExpiresAt : -1,
      hasChanged: false,
    }
    const refused = isCollection ? await this.#collection(type, state) : await this.#string(state)
    if (refused !== undefined) return this.#refuse(key, refused)
    await this.#syncExpiry(state)
    const { hasChanged, pendingLeftOut, gaps } = state
    if (!hasChanged && existsInTarget === isOwn) return { is: 'equal', pendingLeftOut, gaps }
    if (this.#isDue(expiresAt) && (await this.#source.connection.number('EXISTS', key)) === 0) {
      await this.#target.call('DEL', key)
      return { is: 'expired' }
    }
    return { is: isOwn ? 'changed' : 'stored', pendingLeftOut, gaps }
  }

  /** Whether a key with this expiry may have expired in the source, which is then no sign of a writer. */
  #isDue(expiresAt: number): boolean {
    return expiresAt > 0 && expiresAt <= this.#clock.now() + ttlToleranceMs
  }

  /** Deletes the key from the target, so that no partial or stale value remains. */
  async #refuse(key: Uint8Array, problem: string): Promise<Outcome> {
    await this.#target.call('DEL', key)
    return { is: 'refused', problem }
  }

  /** Returns the key's expiry in the source as Unix milliseconds; negative if it has no expiry or does not exist. */
  async #expiryInSource(key: Uint8Array): Promise<number> {
    const { connection, hasExpireTime } = this.#source
    if (hasExpireTime) return connection.number('PEXPIRETIME', key)
    const leftMs = await connection.number('PTTL', key)
    return leftMs < 0 ? leftMs : this.#clock.now() + leftMs
  }

  async #syncExpiry(state: KeyState): Promise<void> {
    const { key, expiresAt, ownExpiresAt } = state
    if (expiresAt < 0 && ownExpiresAt < 0) return
    const toleranceMs = this.#source.hasExpireTime ? 0 : ttlToleranceMs
    if (expiresAt > 0 && ownExpiresAt > 0 && Math.abs(expiresAt - ownExpiresAt) <= toleranceMs) return
    await (expiresAt > 0 ? this.#target.call('PEXPIREAT', key, String(expiresAt)) : this.#target.call('PERSIST', key))
    state.hasChanged = true
  }

  async #string(state: KeyState): Promise<string | undefined> {
    const bytes = await this.#source.connection.number('STRLEN', state.key)
    const problem = valueProblem(bytes, this.#valueBytesMax)
    if (problem !== undefined) return problem
    if (bytes < largeBytes) await this.#copyString(state)
    else await this.#serially(() => this.#copyString(state))
    return undefined
  }

  async #copyString(state: KeyState): Promise<void> {
    const { key, existsInTarget, expiresAt } = state
    const [value, own] = await Promise.all([
      this.#source.connection.bytes('GET', key),
      existsInTarget ? this.#target.bytes('GET', key) : null,
    ])
    // A null value means that the key was just deleted. That deletion triggers another sync.
    if (value === null || (own !== null && Buffer.compare(value, own) === 0)) return
    await this.#target.call('SET', key, value, ...(expiresAt > 0 ? ['PXAT', String(expiresAt)] : []))
    state.ownExpiresAt = expiresAt
    state.hasChanged = true
  }

  async #collection(type: string, state: KeyState): Promise<string | undefined> {
    const sync = collectionTypes[type]
    assert(sync !== undefined, 'the caller passes only known collection types')
    const {
      hasChanged,
      isRecreated = false,
      problem,
      pendingLeftOut,
      gaps,
    } = await sync({
      source: this.#source.connection,
      target: this.#target,
      key: state.key,
      existsInTarget: state.existsInTarget,
      elementBytesMax: this.#valueBytesMax,
      clock: this.#clock,
    })
    state.hasChanged = hasChanged
    state.pendingLeftOut = pendingLeftOut
    state.gaps = gaps
    if (isRecreated) state.ownExpiresAt = -1
    return problem
  }

  /** Runs work serially, in call order. */
  async #serially(work: () => Promise<void>): Promise<void> {
    if (this.#holdsLarge) await new Promise<void>((resolve) => this.#waitingLarge.push(resolve))
    this.#holdsLarge = true
    try {
      await work()
    } finally {
      const next = this.#waitingLarge.shift()
      if (next === undefined) this.#holdsLarge = false
      else next()
    }
  }
}

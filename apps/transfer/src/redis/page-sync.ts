/**
 * Synchronizes the small strings among many keys in bulk. The whole batch takes as many round trips as key-sync.ts
 * needs for one key, and most keys on most servers are small strings.
 *
 * Invariant: only the simple case is handled here. Other types, large values, error replies and keys that differ only
 * in expiry are left to `KeySync`, which examines the key again and reports any problem.
 */

import { KiB, MiB } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { keyProblem, valueProblem } from '../limits.ts'
import type { Argument, Reply } from '../targets/resp.ts'
import type { RedisConnection } from './connection.ts'
import { absentState, stateOf } from './key-state.ts'
import type { KeyMetadata, Outcome } from './key-sync.ts'
import type { Ledger } from './ledger.ts'
import type { RedisSource } from './source.ts'

/** Larger values are left to `KeySync`. */
const valueBytesSmall = 16 * KiB
/** The approximate payload of one MGET or MSET. */
const groupBytesMax = 1 * MiB
const absent = -2

export interface SyncedKey {
  readonly key: Uint8Array
  readonly outcome: Outcome
}

export interface DeferredKey {
  readonly key: Uint8Array
  readonly metadata?: KeyMetadata
}

interface Small {
  readonly key: Uint8Array
  readonly bytes: number
  /** Unix time in milliseconds; negative for no expiry. */
  readonly expiresAt: number
  /** The expiry in the target, or `absent` if the key does not exist there. */
  readonly ownExpiresAt: number
}

export class PageSync {
  readonly #source: RedisSource
  readonly #target: RedisConnection
  readonly #clock: Clock
  readonly #valueBytesMax: number | undefined
  readonly #ledger: Ledger | undefined

  constructor(
    source: RedisSource,
    target: RedisConnection,
    clock: Clock,
    valueBytesMax: number | undefined,
    ledger?: Ledger,
  ) {
    this.#ledger = ledger
    this.#source = source
    this.#target = target
    this.#clock = clock
    this.#valueBytesMax = valueBytesMax
  }

  /**
   * Appends the results of the keys that it handled to `outcomes`. Returns the other keys, with any metadata fetched.
   */
  async sync(keys: readonly Uint8Array[], outcomes: SyncedKey[]): Promise<DeferredKey[]> {
    const left = await this.#syncSmall(keys, outcomes)
    if (left.length === 0) return []
    const { connection, hasExpireTime } = this.#source
    const [types, expiries, ownTypes, ownExpiries] = await Promise.all([
      connection.each('TYPE', left),
      hasExpireTime ? connection.each('PEXPIRETIME', left) : [],
      this.#target.each('TYPE', left),
      this.#target.each('PEXPIRETIME', left),
    ])
    return left.map((key, i) => {
      const [type, expiresAt, ownType, ownExpiresAt] = [types[i], expiries[i], ownTypes[i], ownExpiries[i]]
      const isKnown = typeof type === 'string' && typeof ownType === 'string'
      if (!isKnown || typeof expiresAt !== 'number' || typeof ownExpiresAt !== 'number') return { key }
      return { key, metadata: { type, expiresAt, ownType, ownExpiresAt } }
    })
  }

  async #syncSmall(keys: readonly Uint8Array[], outcomes: SyncedKey[]): Promise<Uint8Array[]> {
    const left: Uint8Array[] = []
    let group: Small[] = []
    let groupBytes = 0
    for (const small of await this.#findSmall(keys, left)) {
      group.push(small)
      groupBytes += small.key.length + small.bytes
      if (groupBytes < groupBytesMax) continue
      await this.#copy(group, outcomes, left)
      group = []
      groupBytes = 0
    }
    if (group.length > 0) await this.#copy(group, outcomes, left)
    return left
  }

  /** Returns the keys that are small strings in the source, and appends the others to `left`. */
  async #findSmall(keys: readonly Uint8Array[], left: Uint8Array[]): Promise<Small[]> {
    const { connection, hasExpireTime } = this.#source
    const [lengths, expiries, own] = await Promise.all([
      connection.each('STRLEN', keys),
      this.#source
        .hasExpiring()
        .then((has) => (has ? connection.each(hasExpireTime ? 'PEXPIRETIME' : 'PTTL', keys) : undefined)),
      // One EXISTS avoids the per-key lookups if the target has none of the keys. If it fails, for example on an
      // oversized key, each key is looked up.
      this.#target
        .try(['EXISTS', ...keys])
        .then((count) => (count === 0 ? undefined : this.#target.each('PEXPIRETIME', keys))),
    ])
    const now = this.#clock.now()
    const found: Small[] = []
    for (const [i, key] of keys.entries()) {
      const bytes = lengths[i]
      let expiresAt = expiries === undefined ? -1 : expiries[i]
      const ownExpiresAt = own === undefined ? absent : own[i]
      // STRLEN is 0 for both an empty string and a missing key.
      const isPlain = typeof bytes === 'number' && bytes > 0 && bytes <= valueBytesSmall
      if (!isPlain || typeof expiresAt !== 'number' || typeof ownExpiresAt !== 'number') left.push(key)
      else if (keyProblem(key) !== undefined || valueProblem(bytes, this.#valueBytesMax) !== undefined) left.push(key)
      else {
        if (!hasExpireTime && expiresAt >= 0) expiresAt += now
        // Leave expired and deleted keys to `KeySync`.
        if (expiresAt === absent || (expiresAt >= 0 && expiresAt <= now)) left.push(key)
        else found.push({ key, bytes, expiresAt, ownExpiresAt })
      }
    }
    return found
  }

  async #copy(group: readonly Small[], outcomes: SyncedKey[], left: Uint8Array[]): Promise<void> {
    const keys = group.map(({ key }) => key)
    const existing = group.filter(({ ownExpiresAt }) => ownExpiresAt !== absent).map(({ key }) => key)
    const [values, ownValues] = await Promise.all([
      this.#source.connection.try(['MGET', ...keys]),
      existing.length === 0 ? [] : this.#target.try(['MGET', ...existing]),
    ])
    if (!Array.isArray(values) || !Array.isArray(ownValues)) {
      left.push(...keys)
      return
    }
    const ledger = this.#ledger
    const now = this.#clock.now()
    const persistent: [Small, Uint8Array][] = []
    const expiring: [Small, Uint8Array][] = []
    const written: Argument[] = []
    const commands: Argument[][] = []
    let ownIndex = 0
    for (const [i, small] of group.entries()) {
      const { key, expiresAt, ownExpiresAt } = small
      const value = values[i]
      const own = ownExpiresAt === absent ? undefined : (ownValues as readonly Reply[])[ownIndex++]
      if (!(value instanceof Uint8Array) || own === null) left.push(key)
      else if (own instanceof Uint8Array && Buffer.compare(own, value) === 0) {
        if (expiresAt === ownExpiresAt) {
          outcomes.push({ key, outcome: { is: 'equal' } })
          ledger?.set(key, stateOf(value, expiresAt), expiresAt)
        } else left.push(key)
      } else if (
        ledger?.owns(key, own instanceof Uint8Array ? stateOf(own, ownExpiresAt) : absentState, now) === false
      ) {
        outcomes.push({ key, outcome: { is: own === undefined ? 'removed' : 'foreign' } })
      } else if (expiresAt < 0) {
        persistent.push([small, value])
        written.push(key, value)
      } else {
        expiring.push([small, value])
        commands.push(['SET', key, value, 'PXAT', String(expiresAt)])
      }
    }
    for (const [{ key, expiresAt }, value] of [...persistent, ...expiring])
      ledger?.intend(key, stateOf(value, expiresAt))
    await ledger?.save()
    const [all, each] = await Promise.all([
      written.length === 0 ? [] : this.#target.try(['MSET', ...written]),
      this.#target.tryAll(commands),
    ])
    const note = ([{ key, expiresAt, ownExpiresAt }, value]: [Small, Uint8Array], reply: Reply | undefined): void => {
      if (reply !== 'OK') return void left.push(key)
      ledger?.set(key, stateOf(value, expiresAt), expiresAt)
      outcomes.push({ key, outcome: { is: ownExpiresAt === absent ? 'stored' : 'changed' } })
    }
    for (const small of persistent) note(small, all as Reply)
    for (const [i, small] of expiring.entries()) note(small, each[i])
  }
}

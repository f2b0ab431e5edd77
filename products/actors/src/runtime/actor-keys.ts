/** Reads the stored keys and reminders of one actor, and loads keys from disk before a method needs them. */

import { load } from '@orbitkv/engine'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { KeyEntry, KeyRange, ReminderChange } from '../code.ts'
import { type ActorAddress, reminderTag } from '../storage/keys.ts'
import type { Records } from '../storage/records.ts'
import type { Activation } from './activation.ts'

const listedBytesMax = 4 * actorLimits.effectBytesMax
/** An actor with at most this many keys has them all loaded in advance. */
const preloadedKeysMax = 16
const rememberedReadsMax = 8

/**
 * `ctx.keys` is synchronous, so a read from disk stops all code in its process. To avoid that, this remembers the
 * latest reads of each method, and loads the same keys before the method first runs in another actor.
 */
export class KeyReads {
  readonly #byMethod = new Map<string, Map<string, string | KeyRange>>()

  note(type: string, method: string, read: string | KeyRange): void {
    const reads = this.#byMethod.get(`${type} ${method}`) ?? new Map()
    if (reads.size === 0) this.#byMethod.set(`${type} ${method}`, reads)
    const name = JSON.stringify(read)
    reads.delete(name)
    reads.set(name, read)
    if (reads.size > rememberedReadsMax) reads.delete(reads.keys().next().value)
  }

  /** Returns a promise if the keys are not in memory yet. */
  preload(activation: Activation, method: string): Promise<void> | undefined {
    const { address, environment } = activation
    const { owner, records } = environment
    if (this.#byMethod.size === 0 || !owner.mayMiss || activation.preloaded?.has(method)) return undefined
    const known = this.#byMethod.get(`${address.type} ${method}`)
    if (known === undefined) return undefined
    activation.preloaded = (activation.preloaded ?? new Set()).add(method)
    const reads = [...known.values()]
    const first = { ...address.range(), limit: preloadedKeysMax + 1 }
    return load(reads.length + 1, (index) => {
      const read = reads.at(index)
      if (read !== undefined) return readKeys(records, address, read)
      return records.count('keys', first) <= preloadedKeysMax && [...records.range('keys', first)]
    })
  }
}

export function readKeys(records: Records, address: ActorAddress, read: string | KeyRange): unknown {
  return typeof read === 'string' ? getKey(records, address, read) : listKeys(records, address, read)
}

/** Returns an empty string if the key does not exist. */
export function getKey(records: Records, address: ActorAddress, key: string): string {
  return records.get('keys', address.key(key))?.text ?? ''
}

export function listKeys(records: Records, address: ActorAddress, range: KeyRange): KeyEntry[] {
  const { prefix, after, reverse, limit } = range
  let { gte, lt } = address.range(prefix)
  if (after !== undefined) {
    const bound = address.key(after + (reverse ? '' : '\0'))
    if (reverse && bound.compare(lt) < 0) lt = bound
    if (!reverse && bound.compare(gte) > 0) gte = bound
  }
  const found: KeyEntry[] = []
  if (gte.compare(lt) >= 0) return found
  let bytes = 0
  for (const { key, text } of records.range('keys', { gte, lt, reverse, limit })) {
    bytes += text.length
    if (bytes > listedBytesMax) throw actorErrors.too_large({ what: 'the listing', max: listedBytesMax, unit: 'bytes' })
    found.push([key.toString('utf8', address.prefix.length), text])
  }
  return found
}

/** Yields the actor's reminders in the order of their names, or only the one with this name. */
export function* readReminders(
  records: Records,
  address: ActorAddress,
  name?: string,
): Generator<[name: string, stored: ReminderChange]> {
  const { gte, lt } = address.range(reminderTag + (name ?? ''))
  let bytes = 0
  for (const { key, header, text } of records.range('timers', name === undefined ? { gte, lt } : { gte, lte: gte })) {
    bytes += text.length
    if (bytes > listedBytesMax) throw actorErrors.too_large({ what: 'the listing', max: listedBytesMax, unit: 'bytes' })
    yield [key.toString('utf8', address.prefix.length + reminderTag.length), { reminder: header.reminder!, args: text }]
  }
}

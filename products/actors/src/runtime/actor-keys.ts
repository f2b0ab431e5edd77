/** Reads the stored keys and reminders of one actor. */

import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { KeyEntry, KeyRange, ReminderChange, StoredState } from '../code.ts'
import { type ActorAddress, reminderTag } from '../storage/keys.ts'
import type { Records } from '../storage/records.ts'
import { type Environment, hasFormat6 } from './environment.ts'

const listedBytesMax = 4 * actorLimits.effectBytesMax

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

/** While nodes of an earlier release serve the actors too, no property can be removed. */
export function readState({ shard }: Environment, records: Records, address: ActorAddress): StoredState | undefined {
  const { header, text = '' } = records.get('states', address.prefix) ?? {}
  if (typeof header === 'object') return { version: header[0], text, removed: header.slice(1) as string[] }
  return header === undefined
    ? undefined
    : { version: header, text, removed: hasFormat6(shard.router) ? undefined : [] }
}
